/**
 * An application that brings its history and never retries. It runs in the load's pod, and keeps its
 * chats in a file. `talk` adds a turn to each chat and begins more; `compare` prints a Comparison;
 * `probe` fails unless every connection to the Service is answered.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import OpenAI from 'openai';
import { createClient } from '../../../sdk/src/index.ts';
import { callOf, MODEL } from './chats.ts';

const APP = 'support';
const FILE = join(import.meta.dirname, 'app-chats.json');
/** Each has its own connection, so a dead pod in the Service would get some. */
const NEW_CHATS = 6;
const PROBES = 20;
const PROBE_MS = 3000;

type Chat = { role: 'user' | 'assistant'; content: string }[];

interface Account {
  readonly bill: { readonly calls: number; readonly outputTokens: number };
  /** The text of each chat. */
  readonly logs: readonly string[];
}

export interface Comparison {
  readonly answered: Account;
  readonly stored: Account;
}

async function turn(chat: Chat, index: number): Promise<void> {
  const openai = new OpenAI({
    baseURL: `${process.env['FASTPACA_URL']}/v1/apps/${APP}`,
    apiKey: process.env['FASTPACA_API_KEY'],
    maxRetries: 0,
  });
  chat.push({ role: 'user', content: `Question ${chat.length} of chat ${index}` });
  const stream = openai.chat.completions.stream({ model: MODEL, messages: chat });
  chat.push({ role: 'assistant', content: (await stream.finalContent()) ?? '' });
}

function answered(chats: readonly Chat[]): Account {
  const answers = chats.flat().filter(({ role }) => role === 'assistant');
  const outputTokens = answers.reduce((sum, { content }) => sum + callOf(content), 0);
  const logs = chats.map((chat) => chat.map(({ content }) => content).join(' '));
  return { bill: { calls: answers.length, outputTokens }, logs: logs.toSorted() };
}

async function stored(): Promise<Account> {
  const client = createClient();
  const metadata = { app: APP };
  const { total, without_context: rest } = await client.costs({ metadata });
  const calls = total.calls + (rest?.calls ?? 0);
  const outputTokens = total.output_tokens + (rest?.output_tokens ?? 0);
  const logs: string[] = [];
  for await (const { id } of client.contexts({ metadata })) {
    const log = await Array.fromAsync(client.context(id).messages());
    const parts = log.flatMap((message) => message.parts);
    logs.push(parts.map((part) => ('text' in part ? part.text : '')).join(' '));
  }
  return { bill: { calls, outputTokens }, logs: logs.toSorted() };
}

const chats: Chat[] = existsSync(FILE) ? JSON.parse(readFileSync(FILE, 'utf8')) : [];
if (process.argv[2] === 'talk') {
  chats.push(...Array.from({ length: NEW_CHATS }, () => []));
  await Promise.all(chats.map(turn));
  writeFileSync(FILE, JSON.stringify(chats));
} else if (process.argv[2] === 'probe') {
  const signal = AbortSignal.timeout(PROBE_MS);
  const probe = () => fetch(`${process.env['FASTPACA_URL']}/health/live`, { signal });
  await Promise.all(Array.from({ length: PROBES }, probe));
} else {
  console.log(JSON.stringify({ answered: answered(chats), stored: await stored() }));
}
