/** Compares the contexts of an application with the conversations that its model has seen. */
import assert from 'node:assert/strict';
import type { Client, ContextEntry } from '../../sdk/src/index.ts';
import type { Answer } from '../support/model/index.ts';
import type { Runs } from './both-ways.ts';
import type { Call } from './model.ts';
import { blocksOf, itemsOf, textOf, type Block, type Item } from './requests.ts';

interface Conversation {
  /** One line for each question, answer, call of a tool and result. */
  readonly transcript: readonly string[];
  readonly sessionId: unknown;
  /** The input tokens of each call in its bill. */
  readonly billed: readonly number[];
}

const PROMPT_ROLES = new Set<string | undefined>(['system', 'developer']);

/** Leaves out system prompts, which a request replaces. */
function linesOf(item: Item): string[] {
  if (PROMPT_ROLES.has(item.role)) return [];
  if (item.type === 'tool_search_call')
    return [`call: tool_search ${JSON.stringify(item.arguments)}`];
  if (item.type === 'tool_search_output') return [`tool: ${JSON.stringify(item.tools)}`];
  if (item.tool_calls) return item.tool_calls.flatMap((call) => linesOf(call.function));
  if (item.arguments !== undefined) return [`call: ${item.name} ${item.arguments}`];
  const blocks = blocksOf(item);
  if (blocks.some(({ type }) => type?.startsWith('tool_')))
    return blocks.flatMap((block) => blockLinesOf(block, item));
  return [`${item.role ?? 'tool'}: ${textOf(item)}`];
}

/** In the Messages API, calls and results are blocks of a message. */
function blockLinesOf(block: Block, message: Item): string[] {
  if (block.type === 'thinking') return [];
  if (block.type === 'tool_use') return [`call: ${block.name} ${JSON.stringify(block.input)}`];
  if (block.type === 'tool_result') return [`tool: ${textOf(block)}`];
  return linesOf({ ...message, content: [block] });
}

function answerLinesOf(answer: Answer): string[] {
  if (typeof answer === 'string') return linesOf({ role: 'assistant', content: answer });
  return linesOf({ name: answer.name, arguments: JSON.stringify(answer.arguments) });
}

/** Each call adds its answer, and what follows the newest earlier answer in its request. */
function expected(calls: readonly Call[], sessionHeader?: string): Conversation {
  const transcript: string[] = [];
  const answers: string[] = [];
  for (const { body, answer } of calls) {
    const request = itemsOf(body).flatMap(linesOf);
    const known = request.findLastIndex((line) => answers.includes(line)) + 1;
    answers.push(...answerLinesOf(answer));
    transcript.push(...request.slice(known), ...answerLinesOf(answer));
  }
  return {
    transcript,
    sessionId: sessionHeader && calls[0]?.headers[sessionHeader],
    billed: calls.map((call) => call.tokens.input_tokens),
  };
}

async function stored(store: Client, { id, metadata }: ContextEntry): Promise<Conversation> {
  const context = store.context(id);
  const transcript: string[] = [];
  // With removed messages and earlier contents, so that a needless copy shows.
  for await (const { role, parts } of context.messages({ include: 'all', parts: 'items' })) {
    if (!PROMPT_ROLES.has(role)) transcript.push(...(parts as readonly Item[]).flatMap(linesOf));
  }
  const { calls } = await context.costs();
  return {
    transcript,
    sessionId: metadata['session_id'],
    billed: calls.map((call) => call.input_tokens),
  };
}

function byTranscript(a: Conversation, b: Conversation): number {
  return a.transcript.join().localeCompare(b.transcript.join());
}

/** Each list of calls has one context with its session, its bill and each of its messages once. */
export async function assertContexts(
  { app, store }: Runs,
  conversations: readonly (readonly Call[])[],
  sessionHeader?: string,
): Promise<void> {
  const found: Conversation[] = [];
  for await (const context of store.contexts({ metadata: { app } })) {
    found.push(await stored(store, context));
  }
  const wanted = conversations.map((calls) => expected(calls, sessionHeader));
  assert.deepEqual(found.toSorted(byTranscript), wanted.toSorted(byTranscript));
}
