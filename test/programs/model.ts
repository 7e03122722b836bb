/** A model server on loopback that answers by a script, counts tokens and records its calls. */
import { createHash } from 'node:crypto';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import { text as readText } from 'node:stream/consumers';
import { getEncoding } from 'js-tiktoken';
import { listen } from '../models/upstream/raw-upstream.ts';
import { faultOf, sendInvalid, sendMessage, sendPromptTooLong } from './anthropic-wire.ts';
import { itemsOf, sendCompletion, sendJson, sendResponse, sendTooLong } from './wire.ts';
import type { Answer, Body, Reply } from './wire.ts';

export interface Request {
  readonly body: Body;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
}

export interface Call extends Request, Reply {
  /** The text of the request, without what the program varies from run to run. */
  readonly steady: string;
}

export interface Script {
  answer(request: Request): Answer;
  /** Removes what the program varies from run to run, such as ids and durations. */
  steady?(text: string): string;
  /** The model answers with an error of this code, and the status 429. */
  limitOf?(request: Request): string | undefined;
  /** The model refuses a request with more tokens. */
  readonly size?: number;
  /** The model refuses a request that breaks a rule of the Messages API. */
  readonly isStrict?: boolean;
}

export interface Recording {
  readonly calls: Call[];
  /** Requests that were too long. */
  readonly refused: Request[];
  /** The reason for each other refusal. */
  readonly faults: string[];
}

export interface Model {
  readonly url: string;
  /** Answers by this script from now on. The recording grows with each call. */
  play(script: Script): Recording;
}

const CHARACTERS_PER_TOKEN = 4;
const UNCACHED_TOKENS = 3;
const NO_CACHE = { cacheReadTokens: 0, cacheWriteTokens: 0 };
const encoding = getEncoding('o200k_base');
/** Cache of token counts, because each request repeats most of the previous one. */
const counts = new Map<string, number>();

function tokensOf(value: unknown): number {
  const text = JSON.stringify(value ?? '');
  const count = counts.get(text) ?? encoding.encode(text).length;
  counts.set(text, count);
  return count;
}

function inputTokensOf(body: Body): number {
  const pieces = [body.instructions ?? body.system, body.tools, ...itemsOf(body)];
  return pieces.map(tokensOf).reduce((sum, count) => sum + count);
}

/** The Messages API reads the prompt before the newest answer from its cache, and writes the rest. */
function cacheUseOf(body: Body): Pick<Reply, 'cacheReadTokens' | 'cacheWriteTokens'> {
  const newest = itemsOf(body).findLastIndex(({ role }) => role === 'assistant');
  const known = { ...body, messages: itemsOf(body).slice(0, newest) };
  const cacheReadTokens = newest === -1 ? 0 : inputTokensOf(known);
  const cacheWriteTokens = inputTokensOf(body) - cacheReadTokens - UNCACHED_TOKENS;
  return { cacheReadTokens, cacheWriteTokens };
}

export async function startModel(): Promise<Model> {
  let script: Script = { answer: () => 'No script is playing.' };
  let recording: Recording = { calls: [], refused: [], faults: [] };

  const server = createServer(async (incoming, out) => {
    const text = await readText(incoming);
    if (incoming.method === 'GET') return sendJson(out, 200, { object: 'list', data: [] });
    const { url = '', headers } = incoming;
    const request: Request = { body: JSON.parse(text), url, headers };
    const isMessages = url.startsWith('/v1/messages');
    const steady = script.steady?.(text) ?? text;
    const body: Body = JSON.parse(steady);
    const inputTokens = inputTokensOf(body);
    if (script.size !== undefined && inputTokens > script.size) {
      recording.refused.push(request);
      return isMessages ? sendPromptTooLong(out, inputTokens, script.size) : sendTooLong(out);
    }
    const code = script.limitOf?.(request);
    if (code !== undefined) return sendJson(out, 429, { error: { code, message: 'Try later.' } });
    const fault = script.isStrict ? faultOf(body) : null;
    if (fault !== null) {
      recording.faults.push(fault);
      return sendInvalid(out, fault);
    }
    const answer = script.answer(request);
    // Concurrent calls arrive in any order, so a counter would give other ids in the next run.
    const id = createHash('sha256').update(steady).digest('hex').slice(0, 24);
    // An answer can quote an id of the program, whose length is steady but whose tokens are not.
    const outputTokens = Math.ceil(JSON.stringify(answer).length / CHARACTERS_PER_TOKEN);
    const cacheUse = isMessages ? cacheUseOf(body) : NO_CACHE;
    const reply = { id, answer, inputTokens, outputTokens, ...cacheUse };
    recording.calls.push({ ...request, ...reply, steady });
    if (isMessages) return sendMessage(out, body, reply);
    const send = url === '/v1/responses' ? sendResponse : sendCompletion;
    return send(out, request.body, reply);
  });

  return {
    url: `http://127.0.0.1:${await listen(server)}/v1`,
    play(next) {
      script = next;
      recording = { calls: [], refused: [], faults: [] };
      return recording;
    },
  };
}
