/** Comparisons of a chat's log and costs with what its program and the model have seen. */
import assert from 'node:assert/strict';
import type { Client } from '../client.ts';
import type { Chat, ModelCall, Turn } from './chat.ts';
import { historyOf } from './requests.ts';

export interface Stored {
  readonly seq: number;
  readonly role: string;
  readonly content: string;
}

/** An entry of `GET /v1/contexts/:id/costs`. */
export interface CallRecord {
  readonly id: string;
  readonly status?: string;
  readonly output_tokens: number;
  readonly unmeasured?: true;
}

interface Page {
  readonly messages?: readonly { seq: number; role: string; parts: { text?: string }[] }[];
}

export const linesOf = (messages: readonly Omit<Stored, 'seq'>[]): string =>
  messages.map(({ role, content }) => `${role}: ${content}`).join('\n');

/** The log without the system prompt. With `include=all`, it also has the removed messages. */
export async function readLog(
  client: Client,
  chat: Pick<Chat, 'path'>,
  query = '',
): Promise<Stored[]> {
  const { json } = await client.send(['GET', `${chat.path}/messages?limit=1000${query}`], 200);
  const { messages = [] }: Page = json;
  return messages
    .filter(({ role }) => role !== 'system')
    .map(({ seq, role, parts }) => ({ seq, role, content: parts.map((it) => it.text).join('') }));
}

export async function readRecords(client: Client, chat: Pick<Chat, 'path'>): Promise<CallRecord[]> {
  const path = `${chat.path}/costs?limit=1000&include=failed`;
  const { json } = await client.send(['GET', path], 200);
  return json['calls'] as CallRecord[];
}

function describe(chat: Chat, records: readonly CallRecord[]): string {
  const calls = chat.turns.flatMap((turn) =>
    turn.calls.map(({ tokens, isFinished }) => {
      const end = isFinished ? 'finished' : 'not finished';
      return `${tokens} of ${turn.id} ${end}${turn.accepted?.tokens === tokens ? ', accepted' : ''}`;
    }),
  );
  const listed = records.map(({ status, output_tokens }) => `${output_tokens} ${status}`);
  return `${chat.name} has the records\n${listed.join('; ')}\nfor the calls\n${calls.join('; ')}`;
}

const isRecordOf = (record: CallRecord, { tokens }: ModelCall): boolean =>
  record.output_tokens === tokens;

export function assertLog(chat: Chat, log: readonly Stored[]): void {
  const stored = linesOf(log);
  const known = linesOf(chat.messages);
  assert.ok(stored === known, `wrong conversation: ${chat.name} has\n${stored}\nand not\n${known}`);
}

/** Read the log first: an answer and its record are one write, so the record is then there. */
function assertBilled(chat: Chat, log: readonly Stored[], records: readonly CallRecord[]): void {
  for (const call of chat.calls) {
    if (!log.some(({ content }) => content === call.text)) continue;
    const isBilled = records.some((it) => isRecordOf(it, call) && it.status === 'completed');
    const problem = `stored answer without its bill: call ${call.tokens}`;
    assert.ok(isBilled, `${problem}. ${describe(chat, records)}`);
  }
}

/** The log equals the program's conversation, and each answer has its record. Returns the log. */
export async function checkChat(client: Client, chat: Chat): Promise<Stored[]> {
  const log = await readLog(client, chat);
  assertLog(chat, log);
  client.journal.count('chat equals log');
  assertBilled(chat, log, await readRecords(client, chat));
  client.journal.count('answers have their bills');
  return log;
}

/** The answer is of one of the turn's own calls, which was shown the program's conversation. */
export function acceptAnswer(turn: Turn, text: string): ModelCall {
  const name = `${turn.id} of ${turn.chat.name}`;
  const call = turn.calls.find((it) => it.isFinished && it.text === text);
  assert.ok(call, `wrong answer: ${name} got "${text}", which the model did not give it`);
  const shown = call.shown.join(' ');
  const prompt = turn.chat.user === null ? turn.messages : historyOf(turn);
  const known = prompt.map(({ marker }) => marker.text).join(' ');
  assert.ok(shown === known, `wrong prompt: ${name} showed the model\n${shown}\nand not\n${known}`);
  turn.accepted = call;
  return call;
}

/** Only a turn that its program gave up may have stored an answer that the program lacks. */
function assertNoLateAnswer(turn: Turn, records: readonly CallRecord[]): void {
  const completed = turn.calls.filter((call) =>
    records.some((record) => isRecordOf(record, call) && record.status === 'completed'),
  );
  const isRight =
    turn.accepted === null
      ? completed.length <= (turn.isInterrupted ? 0 : 1)
      : completed.length === 1 && completed[0] === turn.accepted;
  const problem = `${turn.id} has ${completed.length} completed calls`;
  assert.ok(isRight, `late or lost answer: ${problem}. ${describe(turn.chat, records)}`);
}

/**
 * A record without usage does not say which call it is of, so these are counted. A finished call
 * may be `stopped` without usage only if its program had left, or an erasure had ended it.
 */
function assertRecorded(chat: Chat, calls: ModelCall[], records: readonly CallRecord[]): void {
  const state = describe(chat, records);
  const measured = records.filter(({ output_tokens }) => output_tokens > 0);
  for (const record of measured) {
    const isKnown = chat.calls.some((call) => call.isFinished && isRecordOf(record, call));
    assert.ok(isKnown, `bill without a call: ${record.output_tokens}. ${state}`);
  }
  const sizes = new Set(measured.map(({ output_tokens }) => output_tokens));
  assert.ok(sizes.size === measured.length, `call billed twice: ${state}`);
  assert.ok(records.length >= calls.length, `call without a record: ${state}`);
  const attempts = chat.turns.reduce((sum, turn) => sum + turn.attempts, 0);
  assert.ok(records.length <= attempts, `more records than ${attempts} attempts: ${state}`);

  const isUnbilled = (call: ModelCall): boolean =>
    calls.includes(call) && call.isFinished && !sizes.has(call.tokens);
  const unmeasured = (status: string): number =>
    records.filter((record) => record.output_tokens === 0 && record.status === status).length;
  const awaited = chat.turns.filter(({ hasLeft, isInterrupted }) => !hasLeft && !isInterrupted);
  const mustBeLost = awaited.flatMap((turn) => turn.calls).filter(isUnbilled).length;
  const isMarked =
    mustBeLost <= unmeasured('lost') &&
    calls.filter(isUnbilled).length <= unmeasured('lost') + unmeasured('stopped');
  assert.ok(isMarked, `finished call neither billed nor lost: ${state}`);
  assert.ok(unmeasured('completed') === 0, `completed call without its usage: ${state}`);
}

/** Waits until no call is open, and compares all calls with their records. Returns the tokens. */
export async function auditChat(client: Client, chat: Chat): Promise<number> {
  const { journal } = client;
  // A node that wakes may still send the model a call. These have begun, so they end below.
  const { calls } = chat;
  await journal.until(`the calls of ${chat.name} to end`, async () => {
    const { json } = await client.send(['GET', `${chat.path}/drafts`], 200);
    return JSON.stringify(json['drafts']) === '[]';
  });
  assertLog(chat, await readLog(client, chat));
  // A later turn rewinds a late answer, which would hide it.
  const everStored = await readLog(client, chat, '&include=all');
  const records = await readRecords(client, chat);
  assertBilled(chat, everStored, records);
  for (const turn of chat.turns) assertNoLateAnswer(turn, records);
  assertRecorded(chat, calls, records);
  journal.count('call has its record', calls.length);
  journal.count('lost call', records.filter(({ status }) => status === 'lost').length);
  return records.reduce((sum, { output_tokens }) => sum + output_tokens, 0);
}
