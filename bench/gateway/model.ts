/** A stand-in for a model server. It answers at once or at a pace, and parses no request. */
import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { textOf } from '../load/text.ts';

export const MODEL = 'gpt-4o';
export const MESSAGE_BYTES = 440;
/** Of an answer that is streamed at once: a twentieth of its text. */
const CHUNK_BYTES = MESSAGE_BYTES / 20;
/** A paced answer has one token in each chunk, and 50 chunks a second. */
export const PACED_TOKEN_BYTES = 5;
const PACED_TOKEN_MS = 20;
/** As the model's tokenizer counts these requests. */
const BYTES_PER_TOKEN = 5.5;
/** A request ends with its question, whose number decides the answer, and with these members. */
const END_BYTES = 2 * MESSAGE_BYTES;
/** Each of these members may come in pieces of its own. */
const END_PIECES = 10;

/** Messages with even numbers are questions. */
export function messageAt(number: number): string {
  const role = number % 2 === 0 ? 'user' : 'assistant';
  return JSON.stringify({ role, content: textOf(number, MESSAGE_BYTES) });
}

interface Answer {
  readonly head: object;
  readonly content: string;
  readonly usage: object;
}

function eventsOf({ head, content, usage }: Answer, size: number): string[] {
  const deltas = Array.from({ length: content.length / size }, (_, i) => ({
    ...(i === 0 && { role: 'assistant' }),
    content: content.slice(i * size, (i + 1) * size),
  }));
  const chunks = [
    ...deltas.map((delta) => ({ choices: [{ index: 0, delta, finish_reason: null }] })),
    { choices: [{ index: 0, delta: {}, finish_reason: 'stop' }] },
    { choices: [], usage },
  ].map((chunk) => JSON.stringify({ ...head, object: 'chat.completion.chunk', ...chunk }));
  return [...chunks, '[DONE]'].map((data) => `data: ${data}\n\n`);
}

async function streamAtPace(response: ServerResponse, answer: Answer): Promise<void> {
  response.writeHead(200, { 'content-type': 'text/event-stream' });
  for (const event of eventsOf(answer, PACED_TOKEN_BYTES)) {
    response.write(event);
    await sleep(PACED_TOKEN_MS);
  }
  response.end();
}

export async function startModel() {
  const server = createServer(async (request, response) => {
    const pieces: Buffer[] = await request.toArray();
    if (request.method === 'GET') return void response.end('{"data":[]}');
    model.requestBytes = pieces.reduce((sum, { length }) => sum + length, 0);
    const end = Buffer.concat(pieces.slice(-END_PIECES)).subarray(-END_BYTES).toString();
    const number = Number([...end.matchAll(/Message (\d+):/g)].at(-1)?.[1]);
    const { pacedTokens } = model;
    const bytes = pacedTokens === null ? MESSAGE_BYTES : pacedTokens * PACED_TOKEN_BYTES;
    const content = textOf(number + 1, bytes);
    const prompt_tokens = Math.ceil(model.requestBytes / BYTES_PER_TOKEN);
    const completion_tokens = pacedTokens ?? MESSAGE_BYTES / BYTES_PER_TOKEN;
    const total_tokens = prompt_tokens + completion_tokens;
    const usage = { prompt_tokens, completion_tokens, total_tokens };
    const head = { id: `chatcmpl-${++model.calls}`, created: 1, model: MODEL };
    if (pacedTokens !== null) return streamAtPace(response, { head, content, usage });
    if (/"stream": ?true/.test(end)) {
      const [first, ...others] = eventsOf({ head, content, usage }, CHUNK_BYTES);
      response.writeHead(200, { 'content-type': 'text/event-stream' }).write(first);
      // The rest would delay the first token, because its reader shares this thread.
      await model.afterFirstToken;
      return void response.end(others.join(''));
    }
    const choices = [{ index: 0, message: { role: 'assistant', content }, finish_reason: 'stop' }];
    response.writeHead(200, { 'content-type': 'application/json' });
    response.end(JSON.stringify({ ...head, object: 'chat.completion', choices, usage }));
  });
  server.keepAliveTimeout = 0;
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const model = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1`,
    calls: 0,
    /** Of the latest request. */
    requestBytes: 0,
    /** A stream goes on when this has resolved. */
    afterFirstToken: Promise.resolve(),
    /** While this is set, each answer has so many tokens, and is streamed at a model's pace. */
    pacedTokens: null as number | null,
    close: () => server.close().closeAllConnections(),
  };
  return model;
}
