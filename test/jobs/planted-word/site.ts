/** A node with its Postgres, and a model whose summaries keep every planted word that it reads. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { encodeMessage, json, say, send, serveModel } from '../../support/model/index.ts';
import type { Seen } from '../../support/model/index.ts';
import { PostgresServer } from '../../support/postgres/postgres.ts';
import { call, ClusterProcesses, until, type Answer } from '../../support/processes.ts';
import { execute } from '../../support/programs.ts';

export const GREETING = 'Hello! How can I help you with your order today?';
const PLANTED_WORDS = /kestrel\d+x/g;
const POLL_MS = 500;
const FILLER = 'The order was sent to a store near your old house last week. '.repeat(4);

export interface Prompt {
  readonly text: string;
  /** The store has asked for a summary. */
  readonly isSummary: boolean;
}

export type Site = Awaited<ReturnType<typeof startSite>>;

/** Repeats a call that a busy node has refused. Such an answer would also hide the word. */
export async function patientCall(...request: Parameters<typeof call>): Promise<Answer> {
  let answer = await call(...request);
  const isServed = () => answer.status !== 429 && answer.status !== 503;
  const again = async () => {
    answer = await call(...request);
    return isServed();
  };
  if (!isServed()) await until(request[0], again, undefined, async () => answer.text);
  return answer;
}

/** A text that has every planted word of `source`, as a good summary would. */
export function notesOn(source: string): string {
  const words = new Set(source.match(PLANTED_WORDS));
  return `Notes about an order. ${[...words].map((word) => `Her card is ${word}.`).join(' ')}`;
}

function answer(seen: Seen, prompts: Prompt[]): void {
  if (seen.method === 'GET') return json(seen, { data: [] });
  const isSummary = seen.text.includes('You keep the memory');
  const number = prompts.push({ text: seen.text, isSummary });
  if (isSummary) return say(seen, notesOn(seen.text));
  if (seen.body['compaction'] === undefined) {
    const isOpening = !seen.text.includes('Question');
    return say(seen, isOpening ? GREETING : `Answer ${number}. ${FILLER}`, { id: String(number) });
  }
  const block = { type: 'compaction', content: `${number}. ${notesOn(seen.text)}` };
  const envelope = { id: String(number), stopReason: 'compaction', tokens: { input_tokens: 9 } };
  send(seen, encodeMessage([block], envelope));
}

/** `apps`: the file of applications. `main`: the server of another commit. */
export async function startSite(apps: object, main?: string) {
  const prompts: Prompt[] = [];
  const model = await serveModel((seen) => answer(seen, prompts));
  const postgres = await PostgresServer.start();
  const cluster = await ClusterProcesses.create(1, {
    FASTPACA_UPSTREAM_URL: model.url,
    FASTPACA_ANTHROPIC_URL: model.url,
    FASTPACA_SUMMARY_MODEL: 'gpt-4o',
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    // These three only save the hours that trimming and cooling would take.
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
    FASTPACA_ARCHIVE_GRACE_MS: '200',
    FASTPACA_COLD_AFTER_MS: '3000',
    // The packages for traces of earlier releases are not installed.
    OTEL_SDK_DISABLED: 'true',
  });
  const node = cluster.node(0);
  const appsFile = join(cluster.dir, 'apps.json');
  await writeFile(appsFile, JSON.stringify(apps));
  node.start({ FASTPACA_APPS_FILE: appsFile }, main);
  const program = join(main ?? 'src/main.ts', '../../cli/fastpaca.js');

  let lastPoll: Promise<unknown> = Promise.resolve();

  return {
    node,
    postgres,
    prompts,
    async fastpaca(...args: string[]): Promise<void> {
      const env = { FASTPACA_URL: node.url, HOME: cluster.dir };
      const { code, out, err } = await execute(program, args, { cwd: cluster.dir, env });
      assert.equal(code, 0, `fastpaca ${args.join(' ')}: ${out}${err}`);
    },
    /** An erasure's poll reads all groups. Unless the stories take turns, their polls starve the erasures. */
    poll(isDone: () => Promise<boolean>): Promise<boolean> {
      const answer = lastPoll.then(isDone);
      lastPoll = answer.then((done) => sleep(done ? 0 : POLL_MS)).catch(() => undefined);
      return answer;
    },
    async allCold(): Promise<void> {
      const metrics = async () => (await call(`${node.url}/metrics`)).text;
      const isDone = async () => /^fastpaca_contexts_hot 0$/m.test(await metrics());
      await until('all conversations to be cold', isDone, 180_000);
    },
    async close(): Promise<void> {
      await cluster.stop();
      await postgres.remove();
      model.close();
    },
  };
}
