/** A model server on loopback that answers by a script, counts tokens and records its calls. */
import { createHash } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import { after } from 'node:test';
import { getEncoding } from 'js-tiktoken';
import {
  contentBlock,
  encodeMessage,
  json,
  refuse,
  say,
  send,
  serveModel,
  type Answer,
  type Tokens,
} from '../support/model/index.ts';
import { faultOf, thinkingOf } from './claude-rules.ts';
import { itemsOf, type Body } from './requests.ts';

export interface Request {
  readonly body: Body;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
}

export interface Call extends Request {
  readonly id: string;
  readonly answer: Answer;
  readonly tokens: Tokens;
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
/** In the words of OpenAI. */
const TOO_LONG = {
  message:
    'Your input exceeds the context window of this model. Please adjust your input and try again.',
  type: 'invalid_request_error',
  param: 'input',
  code: 'context_length_exceeded',
};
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
function cacheUseOf(body: Body) {
  const newest = itemsOf(body).findLastIndex(({ role }) => role === 'assistant');
  const known = { ...body, messages: itemsOf(body).slice(0, newest) };
  const cached_tokens = newest === -1 ? 0 : inputTokensOf(known);
  const cache_write_tokens = inputTokensOf(body) - cached_tokens - UNCACHED_TOKENS;
  return { cached_tokens, cache_write_tokens };
}

export async function startModel(): Promise<Model> {
  let script: Script = { answer: () => 'No script is playing.' };
  let recording: Recording = { calls: [], refused: [], faults: [] };

  const server = await serveModel((seen) => {
    const { method, url, headers, text } = seen;
    if (method === 'GET') return json(seen, { object: 'list', data: [] });
    const request: Request = { body: JSON.parse(text), url, headers };
    const isMessages = url.startsWith('/v1/messages');
    const steady = script.steady?.(text) ?? text;
    const body: Body = JSON.parse(steady);
    const inputTokens = inputTokensOf(body);
    if (script.size !== undefined && inputTokens > script.size) {
      recording.refused.push(request);
      if (!isMessages) return json(seen, { error: TOO_LONG }, 400);
      return refuse(seen, `prompt is too long: ${inputTokens} tokens > ${script.size} maximum`);
    }
    const code = script.limitOf?.(request);
    if (code !== undefined) return json(seen, { error: { code, message: 'Try later.' } }, 429);
    const fault = script.isStrict ? faultOf(body) : null;
    if (fault !== null) {
      recording.faults.push(fault);
      return refuse(seen, fault);
    }
    const answer = script.answer(request);
    // Concurrent calls arrive in any order, so a counter would give other ids in the next run.
    const id = createHash('sha256').update(steady).digest('hex').slice(0, 24);
    // An answer can quote an id of the program, whose length is steady but whose tokens are not.
    const outputTokens = Math.ceil(JSON.stringify(answer).length / CHARACTERS_PER_TOKEN);
    const cacheUse = isMessages ? cacheUseOf(body) : {};
    const tokens = { input_tokens: inputTokens, output_tokens: outputTokens, ...cacheUse };
    recording.calls.push({ ...request, id, answer, tokens, steady });
    const envelope = { id, model: body.model, tokens };
    if (!isMessages || !body.thinking) return say(seen, answer, envelope);
    return send(seen, encodeMessage([thinkingOf(body), contentBlock(answer, id)], envelope));
  });
  after(server.close);

  return {
    url: server.url,
    play(next) {
      script = next;
      recording = { calls: [], refused: [], faults: [] };
      return recording;
    },
  };
}
