/** A model server on loopback that answers by a script, counts tokens and records its calls. */
import { createHash } from 'node:crypto';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import { text as readText } from 'node:stream/consumers';
import { getEncoding } from 'js-tiktoken';
import { listen } from '../models/raw-upstream.ts';
import { itemsOf, sendCompletion, sendJson, sendResponse, sendTooLong } from './wire.ts';
import type { Answer, Body, Reply } from './wire.ts';

export interface Request {
  readonly body: Body;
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
  /** The model refuses a request with more tokens. */
  readonly size?: number;
}

export interface Recording {
  readonly calls: Call[];
  readonly refused: Request[];
}

export interface Model {
  readonly url: string;
  /** Answers by this script from now on. The recording grows with each call. */
  play(script: Script): Recording;
}

const CHARACTERS_PER_TOKEN = 4;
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
  const pieces = [body.instructions, body.tools, ...itemsOf(body)];
  return pieces.map(tokensOf).reduce((sum, count) => sum + count);
}

export async function startModel(): Promise<Model> {
  let script: Script = { answer: () => 'No script is playing.' };
  let recording: Recording = { calls: [], refused: [] };

  const server = createServer(async (incoming, out) => {
    const text = await readText(incoming);
    if (incoming.method === 'GET') return sendJson(out, 200, { object: 'list', data: [] });
    const request: Request = { body: JSON.parse(text), headers: incoming.headers };
    const steady = script.steady?.(text) ?? text;
    const inputTokens = inputTokensOf(JSON.parse(steady));
    if (script.size !== undefined && inputTokens > script.size) {
      recording.refused.push(request);
      return sendTooLong(out);
    }
    const answer = script.answer(request);
    // Concurrent calls arrive in any order, so a counter would give other ids in the next run.
    const id = createHash('sha256').update(steady).digest('hex').slice(0, 24);
    // An answer can quote an id of the program, whose length is steady but whose tokens are not.
    const outputTokens = Math.ceil(JSON.stringify(answer).length / CHARACTERS_PER_TOKEN);
    const reply = { id, answer, inputTokens, outputTokens };
    recording.calls.push({ ...request, ...reply, steady });
    const send = incoming.url === '/v1/responses' ? sendResponse : sendCompletion;
    return send(out, request.body, reply);
  });

  return {
    url: `http://127.0.0.1:${await listen(server)}/v1`,
    play(next) {
      script = next;
      recording = { calls: [], refused: [] };
      return recording;
    },
  };
}
