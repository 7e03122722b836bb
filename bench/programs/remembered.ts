/**
 * The share of a conversation's identifiers and numbers that its window still has, under `last_n`
 * and `summary`, without and with recall. bench/remembered/README.md has the method.
 */
import { join } from 'node:path';
import { readConversations } from '../../scripts/replay-file.ts';
import { createClient, type Client, type Settings } from '../../sdk/src/index.ts';
import { counted } from '../../src/base/amounts.ts';
import { messageOf } from '../../src/base/errors.ts';
import { speakerNamed } from '../../src/messages/roles.ts';
import { ClusterProcesses } from '../../test/support/processes.ts';
import { atLeast, flag, operand, optional, whole, type Values } from '../flags.ts';
import { checked, refuse, startProgram } from '../program.ts';
import { factsOf, spread, type Said } from '../remembered/facts.ts';
import { play, type Story } from '../remembered/play.ts';
import { startStandIn } from '../remembered/stand-in.ts';
import { printHead, printRow } from '../report/table.ts';

const SAMPLE = join(import.meta.dirname, '../../samples/conversations.jsonl');
/** Of each context. Each costs a write and a read. */
const FACTS_MAX = 100;
const LOG_LINES = 3;

const FLAGS = {
  file: operand(optional(String, "conversations as JSONL (the project's sample)")),
  url: optional(String, "server with OpenAI's API, whose key is FASTPACA_UPSTREAM_KEY"),
  model: optional(String, 'its model that writes the summaries (a stand-in, not a model)'),
  budget: optional(atLeast(100), 'token budget (4000; 500 without a file)'),
  recall: optional(whole, 'recall_tokens (a quarter of the budget)'),
  join: optional(whole, 'conversations that are played as one context (1; all without a file)'),
  contexts: flag(whole, '10', 'contexts at most'),
  wait: flag(whole, '120', 'seconds that one summary may take'),
};

function optionsOf(values: Values<typeof FLAGS>) {
  const { file, url, model } = values;
  if ((url === undefined) !== (model === undefined)) throw new Error('Give --url with --model.');
  if (url !== undefined && !/^https?:$/.test(URL.parse(url)?.protocol ?? '')) {
    throw new Error(`--url: "${url}" is no URL such as http://127.0.0.1:8080/v1`);
  }
  const budget = values.budget ?? (file === undefined ? 500 : 4000);
  const recall = values.recall ?? budget >> 2;
  if (2 * recall > budget) throw new Error(`--recall (${recall}) is above half of the budget.`);
  return {
    ...values,
    budget,
    recall,
    join: values.join ?? (file === undefined ? 100 : 1),
    waitMs: 1000 * values.wait,
  };
}

const options = checked(() => optionsOf(startProgram('remembered [FILE]', FLAGS)));

/** Joined conversations have the system messages of the first. */
async function readStories(): Promise<Story[]> {
  const file = options.file ?? SAMPLE;
  const all = await readConversations(file);
  const stories: Story[] = [];
  for (let at = 0; at < all.length && stories.length < options.contexts; at += options.join) {
    const messages = all
      .slice(at, at + options.join)
      .flatMap((conversation, i) =>
        conversation.messages
          .map(({ body }): Said => JSON.parse(body.toString()).message)
          .filter(({ role }) => i === 0 || speakerNamed(role) !== 'system'),
      );
    const facts = spread(factsOf(messages), FACTS_MAX);
    if (facts.length > 0) stories.push({ messages, facts });
  }
  if (stories.length === 0) throw new Error(`${file} has no identifier and no number.`);
  return stories;
}

async function printTable(client: Client, stories: readonly Story[]): Promise<void> {
  const { budget, model, waitMs } = options;
  const total = stories.reduce((sum, { facts }) => sum + facts.length, 0);
  const share = (count: number): string => `${((100 * count) / total).toFixed(0)}%`;
  const contexts = counted(stories.length, 'context');
  console.log(
    `${options.file ?? "The project's sample"}: ${counted(total, 'value')} in ${contexts}`,
  );
  console.log(`token_budget ${budget}, recall_tokens ${options.recall}`);
  console.log(`Summaries: ${model ?? 'a stand-in, not a model. It lists the newest values.'}`);
  printHead('Window', 'Unasked', 'Asked for');
  for (const recall of [0, options.recall]) {
    for (const strategy of ['last_n', 'summary'] as const) {
      const settings: Settings = {
        budget,
        policy: { strategy, config: { recall_tokens: recall } },
      };
      const sums = { unasked: 0, asked: 0 };
      for (const [i, story] of stories.entries()) {
        const chat = client.context(`${strategy}-${recall}-${i}`, settings);
        const kept = await play(chat, story, strategy === 'summary' ? waitMs : null);
        sums.unasked += kept.unasked;
        sums.asked += kept.asked;
      }
      const name = `\`${strategy}\`${recall === 0 ? '' : ' and recall'}`;
      printRow(name, share(sums.unasked), share(sums.asked));
    }
  }
}

const given = await readStories().catch(refuse);
const standIn = options.url === undefined ? await startStandIn() : null;
const key = standIn === null ? process.env['FASTPACA_UPSTREAM_KEY'] : undefined;
const cluster = await ClusterProcesses.start(1, {
  FASTPACA_UPSTREAM_URL: options.url ?? standIn?.url ?? '',
  FASTPACA_SUMMARY_MODEL: options.model ?? 'stand-in',
  ...(key && { FASTPACA_UPSTREAM_KEY: key }),
});
try {
  await printTable(createClient({ baseUrl: cluster.node(0).url }), given);
} catch (error) {
  const log = (await cluster.node(0).log()).trim().split('\n').slice(-LOG_LINES).join('\n');
  console.error(`${messageOf(error)} The node's log ends with:\n${log}`);
  process.exitCode = 1;
} finally {
  await cluster.stop();
  standIn?.server.close().closeAllConnections();
}
