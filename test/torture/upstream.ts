/**
 * A stand-in for the model server. Its summary is the list of all markers that it was shown. The
 * assistant answers the calls of the gateway.
 */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import type { Dice } from '../providers/simulation/dice.ts';
import type { Assistant } from './gateway/assistant.ts';
import type { Journal } from './journal.ts';
import { textMarksIn } from './markers.ts';

/** As in vLLM, the prompt and the longest answer must fit together. */
const CONTEXT_TOKENS = 3000;
/** By count and not by chance, so that a short round meets it too. */
const AWAY_EVERY = 25;

export async function serveUpstream(journal: Journal, assistant: Assistant, dice: Dice) {
  let calls = 0;

  async function answer(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const prompt = await text(request);
    if (request.url === '/v1/models') return response.end('{"data":[]}');
    const body: { metadata?: { turn: string }; max_tokens: number } = JSON.parse(prompt);
    if (body.metadata !== undefined) return assistant.answer(body.metadata.turn, prompt, response);
    if (++calls % AWAY_EVERY === 2) {
      journal.count('upstream away');
      return response.destroy();
    }
    if (prompt.length / 4 + body.max_tokens > CONTEXT_TOKENS) {
      journal.count('piece too long');
      return response.writeHead(400).end('{"error":{"code":"context_length_exceeded"}}');
    }
    const content = textMarksIn(prompt).join(' ') || 'Nothing.';
    // Long enough for an erasure or a failover to end meanwhile.
    const ms = dice.chance(0.15) ? dice.between(500, 8000) : 0;
    journal.note(`UPSTREAM answers in ${ms} ms: ${content}`);
    await delay(ms, null, { ref: false });
    journal.count(ms > 0 ? 'slow summary' : 'summary');
    const usage = { prompt_tokens: 100, completion_tokens: 10 };
    return response.end(JSON.stringify({ choices: [{ message: { content } }], usage }));
  }

  // A node may be killed while it sends its request.
  const server = createServer((request, response) => {
    answer(request, response).catch(() => response.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1`;
  return { url, close: () => server.close().closeAllConnections() };
}
