/** Several programs use one application's URL at once, and each changes its history as it likes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { json, say, type Seen } from '../../support/model/index.ts';
import '../../support/seed.ts';
import { textsOf, user } from '../calls/setup.ts';
import { assistant, startApps, system, telling, type Message } from './setup.ts';

const { model, post, contextsOf } = await startApps();

const step = fc.record({
  act: fc.constantFrom('ask', 'ask', 'ask', 'regenerate', 'edit', 'summarise', 'title', 'suggest'),
  question: fc.constantFrom('yes', 'go on', null),
  /** Null: words of its own. */
  answer: fc.constantFrom('Done.', telling('Sorry'), null, null),
  fault: fc.constantFrom(null, null, null, 'upstream fails', 'answer is lost'),
  stream: fc.boolean(),
});
const program = fc.record({
  sends: fc.constantFrom('whole', 'whole', 'tail'),
  prompt: fc.constantFrom('none', 'same', 'changing'),
  steps: fc.array(step, { minLength: 1, maxLength: 10 }),
});
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;
type Program = typeof program extends fc.Arbitrary<infer T> ? T : never;

/** By the name that a request has in `call`. An answer's output tokens are its number. */
const scripts = new Map<unknown, { body: string; text: string; failsOnce: boolean }>();
const wrongRequests: string[] = [];
let answered: number[] = [];
let answers = 0;

function serve(seen: Seen): void {
  model.next.push(serve);
  const script = scripts.get(seen.body['call']) ?? assert.fail();
  if (JSON.stringify(seen.body['messages']) !== script.body) wrongRequests.push(seen.text);
  if (script.failsOnce) {
    script.failsOnce = false;
    return json(seen, {}, 503);
  }
  answered.push(++answers);
  say(seen, script.text, { tokens: { input_tokens: 20, output_tokens: answers } });
}

async function send(
  app: string,
  messages: readonly Message[],
  { answer, fault, stream }: Step,
): Promise<Message> {
  const call = scripts.size;
  const text = answer ?? telling(`Answer ${call}`);
  scripts.set(call, {
    body: JSON.stringify(messages),
    text,
    failsOnce: fault === 'upstream fails',
  });
  const body = { call, stream, messages };
  if (fault !== null) await post(app, body);
  const { status, text: got } = await post(app, body, {
    'x-stainless-retry-count': fault === null ? '0' : '1',
  });
  assert.ok(status === 200 && got.includes(JSON.stringify(text)), got);
  return assistant(text);
}

/** Returns the messages that the chat has sent and got last, without its system prompt. */
async function play(app: string, { sends, prompt, steps }: Program): Promise<Message[]> {
  let history: Message[] = [];
  let shown: Message[] = [];
  for (const each of [...steps, { ...(steps[0] ?? assert.fail()), act: 'ask' } as const]) {
    const { act } = each;
    const opening = prompt === 'none' ? [] : [system(prompt === 'same' ? 'S' : `S${scripts.size}`)];
    const request = (messages: Message[]) => [
      ...opening,
      ...(sends === 'tail' ? messages.slice(-5) : messages),
    ];
    const question = user(each.question ?? `Question ${scripts.size}`);
    if (act === 'title') {
      await send(app, [system('Titles'), question], each);
    } else if (act === 'suggest') {
      await send(app, request([...history, user('Suggest')]), each);
    } else {
      if (act === 'summarise')
        history = [user(`Summary ${scripts.size}`), assistant('Noted.'), ...history.slice(-2)];
      if (act === 'edit') history = history.slice(0, Math.max(0, history.length - 6));
      history =
        act === 'regenerate' && history.length > 0 ? history.slice(0, -1) : [...history, question];
      const sent = request(history);
      history.push(await send(app, sent, each));
      const isAll = sends === 'whole' && !steps.some((other) => other.act === 'summarise');
      shown = isAll ? history : history.slice(-2);
    }
  }
  return shown;
}

test('the model gets each request as it came, each answer is billed once, and each chat can be read', async () => {
  let runs = 0;
  model.next.push(serve);
  const property = fc.property(
    fc.array(program, { minLength: 2, maxLength: 4 }),
    async (programs) => {
      const app = `play-${runs++}`;
      answered = [];
      const chats = await Promise.all(programs.map((each) => play(app, each)));
      assert.deepEqual(wrongRequests, []);
      const contexts = await contextsOf(app);
      const billed = contexts.flatMap(({ calls }) =>
        calls.map((each) => Object(each).output_tokens),
      );
      assert.deepEqual(
        billed.toSorted((a, b) => a - b),
        answered,
      );
      const logs = contexts.map(({ texts }) => `|${texts.join('|')}|`);
      for (const chat of chats) {
        const sought = `|${textsOf(chat).join('|')}|`;
        assert.ok(
          logs.some((log) => log.includes(sought)),
          `${sought} is in none of\n${logs.join('\n')}`,
        );
      }
    },
  );
  await fc.assert(property, { numRuns: 20 });
});
