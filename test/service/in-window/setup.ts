/** A store with a stand-in model, and conversations whose first messages have left their windows. */
import assert from 'node:assert/strict';
import { clock } from '../../http/tables.ts';
import { startClaude, type Json } from '../../gateway/claude/setup.ts';
import { ingest } from '../../support/mesh.ts';
import { call } from '../../support/processes.ts';

export const OPENING = '<earlier_messages>';
export const DOG = 'My dog is called Rex, and he is a beagle.';
export const QUESTION = 'What is my dog called?';

export const said = (role: string, content: unknown, more = {}) => ({ role, content, ...more });

/** Turns that match no question. */
export function filler(turns: number): Json[] {
  const words = 'some more words about the weather '.repeat(6);
  return Array.from({ length: 2 * turns }, (_, i) =>
    said(i % 2 ? 'assistant' : 'user', `${words}${i}`),
  );
}

export async function startStore() {
  const claude = await startClaude();
  await ingest.warmUp();
  async function send(method: string, path: string, body?: object): Promise<Json> {
    clock.now += 1000;
    const { status, text, json } = await call(`${claude.url}/v1/contexts/${path}`, method, body);
    assert.ok(status < 300, text);
    return json;
  }
  const append = (id: string, ...messages: Json[]) => send('POST', `${id}/messages`, { messages });
  return {
    ...claude,
    send,
    append,
    window: (id: string, query = '') => send('GET', `${id}/context?${query}`),
    /** A context in which `early` has left the window. */
    async begin(id: string, early: readonly Json[], { config = {}, ...settings }: Json = {}) {
      const policy = {
        strategy: settings['strategy'] ?? 'last_n',
        config: { recall_tokens: 300, ...config },
      };
      await send('PUT', id, { token_budget: 1200, ...settings, strategy: undefined, policy });
      await append(id, ...early, ...filler(20));
    },
  };
}

/** The text of the passages in a window as it is stored; '' if it has none. */
export function passagesIn({ messages }: Json): string {
  return (
    messages.find(({ metadata }: Json) => 'fastpaca_recalled' in metadata)?.parts[0].text ?? ''
  );
}
