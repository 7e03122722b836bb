/**
 * A stand-in for the model server. Its summary is the list of all markers that it was shown. The
 * assistant answers the calls of the gateway.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Dice } from '../providers/simulation/dice.ts';
import { json, say, serveModel } from '../support/model/index.ts';
import type { Assistant } from './gateway/assistant.ts';
import type { Journal } from './journal.ts';
import { textMarksIn } from './markers.ts';

/** As in vLLM, the prompt and the longest answer must fit together. */
const CONTEXT_TOKENS = 3000;
/** By count and not by chance, so that a short round meets it too. */
const AWAY_EVERY = 25;

export function serveUpstream(journal: Journal, assistant: Assistant, dice: Dice) {
  let calls = 0;

  return serveModel(async (seen) => {
    const { text: prompt, out: response } = seen;
    if (seen.url === '/v1/models') return json(seen, { data: [] });
    const body: { metadata?: { turn: string }; max_tokens: number } = JSON.parse(prompt);
    if (body.metadata !== undefined) return assistant.answer(body.metadata.turn, seen);
    if (++calls % AWAY_EVERY === 2) {
      journal.count('upstream away');
      return response.destroy();
    }
    if (prompt.length / 4 + body.max_tokens > CONTEXT_TOKENS) {
      journal.count('piece too long');
      return json(seen, { error: { code: 'context_length_exceeded' } }, 400);
    }
    const content = textMarksIn(prompt).join(' ') || 'Nothing.';
    // Long enough for an erasure or a failover to end meanwhile.
    const ms = dice.chance(0.15) ? dice.between(500, 8000) : 0;
    journal.note(`UPSTREAM answers in ${ms} ms: ${content}`);
    await delay(ms, null, { ref: false });
    journal.count(ms > 0 ? 'slow summary' : 'summary');
    const tokens = { input_tokens: 100, output_tokens: 10 };
    return say(seen, content, { model: undefined, tokens });
  });
}
