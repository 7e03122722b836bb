/**
 * The manual's measured sections: their commands, and the figures that they show.
 * The prose of docs/benchmarks.md states some of these sizes, so change both together.
 */
import { pgvectorBin } from '../../test/support/model/embeddings.ts';
import { tableOf } from '../report/table.ts';
import { embeddingTools, withEmbeddingServer } from './embedding-server.ts';
import { PLAIN_APPEND } from '../requests/cases.ts';
import { pickColumns, pickRows } from './excerpts.ts';
import { file, npmPackage, postgres, program, type Files, type Need } from './needs.ts';

export interface Command {
  /** Program and flags, between spaces. */
  readonly line: string;
  /** Further arguments, which may contain spaces. */
  readonly args?: readonly string[];
  /** Flags that set the size. */
  readonly full?: string;
  /** Replaces `full` with --quick. */
  readonly quick?: string;
}

/** Returns what the benchmark has printed. Throws if it fails. */
type Run = (command: Command) => Promise<string>;

export interface Section {
  /** Also the name of its block in the page. */
  readonly name: string;
  /** Default: benchmarks.md. */
  readonly page?: string;
  readonly needs: readonly Need[];
  readonly measure: (run: Run, files: Files) => Promise<string>;
}

const REDIS = [program('redis-server'), npmPackage('redis')];
const FRAMEWORKS = ['@langchain/langgraph-checkpoint-postgres', '@mastra/pg'].map(npmPackage);

export const SECTIONS: readonly Section[] = [
  { name: 'turns', needs: [postgres, ...REDIS, ...FRAMEWORKS], measure: turns },
  { name: 'appends', needs: [program('etcd')], measure: appends },
  { name: 'peak', needs: [program('taskset')], measure: peak },
  { name: 'gateway', needs: [file('litellm'), file('portkey')], measure: gateway },
  { name: 'failover', needs: [], measure: failover },
  { name: 'stalls', needs: [], measure: stalls },
  { name: 'size', needs: [], measure: size },
  { name: 'disk', needs: [postgres], measure: disk },
  { name: 'records', needs: [], measure: records },
  { name: 'live', needs: REDIS, measure: live },
  { name: 'online', needs: [], measure: online },
  { name: 'cost', needs: [file('conversations'), npmPackage('langchain')], measure: cost },
  {
    name: 'recall',
    page: 'recall.md',
    needs: [file('locomo'), embeddingTools, pgvectorBin],
    measure: recall,
  },
];

async function turns(run: Run): Promise<string> {
  const printed = await run({
    line: '--scenario turns --against langgraph,mastra,postgres,redis --messages-each 200',
    full: '--contexts 96 --warmup 15 --runs 3 --seconds 3 --settle 1',
    quick: '--contexts 2 --clients 2 --warmup 0.1 --runs 2 --seconds 0.2 --settle 0',
  });
  return pickColumns(printed, {
    Subject: 'Store',
    'A second': 'Turns a second',
    p99: 'p99, ms',
    'Messages read': 'Messages per window',
  });
}

async function appends(run: Run): Promise<string> {
  const printed = await run({
    line: '--scenario client --against etcd --clients 1,64',
    full: '--warmup 15 --runs 3 --seconds 3 --settle 1',
    quick: '--contexts 2 --warmup 0.1 --runs 2 --seconds 0.2 --settle 0',
  });
  return pickColumns(printed, { Load: 'Load', Subject: 'Store', 'A second': 'Writes a second' });
}

async function peak(run: Run): Promise<string> {
  const printed = await run({
    line: 'peak --subject client',
    full: '--warmup 20 --runs 3 --capacity 5 --peak 20 --after 10',
    quick: '--warmup 0.1 --runs 2 --capacity 0.1 --peak 0.5 --after 0.5 --skip 0.1',
  });
  return pickRows(printed, ['Figure', 'Measured'], {
    'Timely in the peak, % of the capacity': 'Timely during the peak, % of capacity',
    'Timely afterwards, % of the calls': 'Timely afterwards, % of calls',
    'Most memory of a node so far, MiB': "A node's highest memory, MiB",
  });
}

async function gateway(run: Run, { litellm = '', portkey = '' }: Files): Promise<string> {
  const printed = await run({
    line: 'gateway --parts rate,first-token,paced',
    args: ['--litellm', litellm, '--portkey', portkey],
    full: '--warmup 15 --runs 3 --seconds 3 --answers 100',
    quick: '--warmup 0.1 --runs 2 --seconds 0.1 --clients 2 --calls 2 --answers 2 --tokens 10',
  });
  return pickRows(printed, ['Figure', 'Fastpaca', 'LiteLLM', 'Portkey'], {
    'Streamed calls a second': 'Streamed calls a second',
    'Whole calls a second': 'Unstreamed calls a second',
    'Added ms, 20 stored messages': 'Delay of the first token, ms',
    'CPU ms a paced answer': 'CPU for an 8-second answer, ms',
  });
}

async function failover(run: Run): Promise<string> {
  const killed = await run({
    line: 'recovery',
    full: '--kills 5 --messages 20000',
    quick: '--kills 1 --messages 10',
  });
  const restarted = await run({ line: 'rolling --rounds 1' });
  return pickRows(`${killed}\n${restarted}`, ['Figure', 'Measured'], {
    'failover after `kill -9`, ms': 'Failover after a kill, ms',
    'failover after a hang, ms': 'Failover after a hang, ms',
    'failed requests': 'Rolling restart: failed requests',
    'slowest request, ms': 'Rolling restart: slowest request, ms',
  });
}

async function stalls(run: Run): Promise<string> {
  const printed = await run({ line: 'stalls', quick: '--messages 100,200 --share 0.01' });
  const types = [
    'append',
    'edit',
    'compact',
    'call_begin',
    'call_end',
    'clear',
    'erase_author',
    'copy',
  ];
  const rows = [...types.map((type) => `\`${type}\``), 'All commands'];
  const head = ['Command', '100 messages, ms', '100,000 messages, ms'];
  const commands = pickRows(printed, head, Object.fromEntries(rows.map((row) => [row, row])));
  const requests = pickRows(printed, ['Request to a node', 'ms'], {
    [PLAIN_APPEND.title]: 'A plain append of the largest size',
    'All other requests': 'The worst of the others',
  });
  return `${commands}\n\n${requests}`;
}

async function size(run: Run): Promise<string> {
  const printed = await run({
    line: 'scale --runs 1 --rest 1',
    full: '--contexts 10000,100000 --turns 2000 --warmup 5',
    quick: '--contexts 10,20 --nodes 1 --warmup 0.1',
  });
  return pickColumns(printed, {
    Conversations: 'Conversations',
    'Start until all serve, s': 'Start until all serve, s',
    'Allocated, MiB': 'Memory, MiB',
    'Disk, bytes a message': 'Disk, bytes per message',
  });
}

async function records(run: Run): Promise<string> {
  const printed = await run({ line: 'records', quick: '--chats 1 --calls 1 --only plain' });
  return printed.trim();
}

async function disk(run: Run): Promise<string> {
  const printed = await run({ line: 'sizing', full: '--calls 200', quick: '--calls 2' });
  const head = ['Conversation', 'Each node', 'Postgres', 'Cold: node', 'Cold: Postgres'];
  return pickRows(printed, head, {
    'short-prompt': 'One call, short prompt',
    'long-prompt': 'One call, long prompt',
    'ten-turns': 'Ten calls, long prompt',
    screenshot: 'One call, long prompt, 150 KB screenshot',
  });
}

async function live(run: Run): Promise<string> {
  const printed = await run({
    line: 'live --subjects client,redis',
    full: '--answers 100,400 --warmup 12 --runs 3',
    quick: '--answers 1,2 --warmup 0.1 --runs 2 --tokens 5',
  });
  return pickColumns(printed.replaceAll('| client |', '| fastpaca |'), {
    'Answers at once': 'Answers at once',
    Subject: 'Store',
    'Cores of the servers': 'Server cores',
    p99: 'Token delay: p99, ms',
  });
}

async function online(run: Run): Promise<string> {
  const printed = await run({
    line: 'online',
    full: '--people 5000 --runs 3 --seconds 10',
    quick: '--people 12 --runs 1 --seconds 0.2',
  });
  return pickColumns(printed, { Figure: 'Figure', Measured: 'Measured' });
}

async function cost(run: Run, { conversations = '' }: Files): Promise<string> {
  const labels = {
    'Fastpaca, `cache`': 'Fastpaca, `cache`',
    'Fastpaca, no settings': 'Fastpaca, defaults',
    'LangChain, `trimMessages`, best trigger': 'LangChain `trimMessages`, tuned',
    'Fastpaca, `summary` and `cache`': 'Fastpaca, `summary` and `cache`',
    'LangChain, summaries, best trigger': 'LangChain summaries, tuned',
    'The newest that fit': 'Newest messages that fit',
  };
  const only = Object.keys(labels).flatMap((name) => ['--only', name]);
  const printed = await run({ line: 'cost', args: [conversations, ...only] });
  const head = ['Cache never expires', 'Expires between customers'];
  const equal = {
    Defaults: 'Fastpaca, defaults',
    'Tuned trimming': 'LangChain `trimMessages`, tuned',
  };
  const tables = [
    pickRows(printed, ['Must keep 8,000 tokens', ...head], labels),
    pickRows(printed, ['Both cut to 16,000 tokens', ...head], equal),
  ];
  return tables.join('\n\n');
}

function heldOutShares(printed: string, count: number): string[] {
  const shares = printed.match(/(?<=\(held out\) +)[\d.]+%/g) ?? [];
  if (shares.length !== count) throw new Error(`Expected ${count} shares, got ${shares.length}`);
  return shares;
}

async function recall(run: Run, { locomo = '' }: Files): Promise<string> {
  const budgets = ['0', '1,000', '2,000'];
  const inWindow = async (...args: string[]) =>
    heldOutShares(await run({ line: 'recall --window', args: [locomo, ...args] }), budgets.length);
  const words = await inWindow();
  const meaning = await withEmbeddingServer((url) => inWindow('--embeddings', url));
  const [hits] = heldOutShares(await run({ line: 'recall', args: [locomo] }), 1);
  const head = ['`recall_tokens`', 'By words', 'With the embedding model all-MiniLM-L6-v2'];
  const rows = budgets.map((tokens, i) => [tokens, words[i], meaning[i]]);
  const search = `For ${hits} of these questions, the first 10 results of a search by words include a message that the answer needs.`;
  return `${tableOf(head, rows, 0)}\n\n${search}`;
}
