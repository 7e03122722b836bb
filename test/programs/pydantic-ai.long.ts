/** An application on Pydantic AI serves two customers at one URL, and sends no id of a chat. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { Answer } from '../support/model/index.ts';
import { tool } from '../support/tools.ts';
import { startBothWays } from './both-ways.ts';
import { assertContexts } from './contexts.ts';
import type { Request } from './model.ts';
import { assertBill, testBothWays } from './verdicts.ts';
import { itemsOf, lastTextOf, textOf } from './requests.ts';
import type { Launch } from './workspace.ts';

const DONE = 'Goodbye, Bob.';

function launcher(api: string): (baseUrl: string) => Launch {
  return (baseUrl) => ({
    command: tool('python', 'pydantic-ai'),
    args: [join(import.meta.dirname, 'pydantic-ai/support.py'), api],
    env: { OPENAI_BASE_URL: baseUrl, OPENAI_API_KEY: 'none' },
  });
}

function customerOf({ body }: Request): string {
  return /Ada|Bob/.exec(lastTextOf(body))?.[0] ?? 'nobody';
}

function answer(request: Request): Answer {
  const text = lastTextOf(request.body);
  const customer = customerOf(request);
  if (text.endsWith('Where is my order?')) return { name: 'find_order', arguments: { customer } };
  if (text.startsWith('The order')) return `Your order is on its way, ${customer}.`;
  if (text.endsWith('Can I get a refund?')) {
    return { name: 'ask_lawyer', arguments: { question: `May ${customer} return an order?` } };
  }
  if (text.startsWith('May')) return `${customer} may return it within 14 days.`;
  if (text.startsWith('The lawyer')) return `You can return it within 14 days, ${customer}.`;
  if (text.endsWith('How long does that take?')) return `A refund takes a week, ${customer}.`;
  if (text.startsWith('Summarise')) return `${customer} wants a refund for an order.`;
  return `Goodbye, ${customer}.`;
}

function openingOf({ body }: Request): string {
  return textOf(itemsOf(body).find(({ role }) => role === 'user') ?? {});
}

const runBothWays = await startBothWays();
const script = () => ({ answer });
const apis = {
  'Chat Completions': await runBothWays({ app: 'chat', launch: launcher('chat'), script }),
  Responses: await runBothWays({ app: 'responses', launch: launcher('responses'), script }),
};

for (const [api, runs] of Object.entries(apis)) {
  describe(api, () => {
    testBothWays(runs, DONE);

    test('the bill has what the model reported', () => assertBill(runs));

    // A customer has a chat that ends with its summary, a chat after that, and a subagent's job.
    test('each customer has three contexts', async () => {
      const conversations = [...Map.groupBy(runs.through.calls, openingOf).values()];
      assert.equal(conversations.length, 6);
      await assertContexts(runs, conversations);
    });
  });
}
