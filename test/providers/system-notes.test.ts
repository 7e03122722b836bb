/** System text in mid-conversation stays in its place, so a request begins with the one before. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { COMMAND_FORMAT, FLOOR_FORMAT } from '../../src/contexts/index.ts';
import { PROVIDERS, type Provider } from '../../src/providers/index.ts';
import { compact, policy, put } from '../support/contexts-fixture.ts';
import { RULES } from './rules/index.ts';
import { newMessage, Store, type Message } from './simulation/store.ts';

const said = (role: string, text: string): Message => ({ role, parts: [{ type: 'text', text }] });
const answer = (n: number): Message => ({
  role: 'assistant',
  parts: [
    { type: 'thinking', thinking: '', signature: `sig-${n}` },
    { type: 'text', text: `Answer ${n}` },
  ],
});
const [PROMPT, NOTE] = [said('system', 'PROMPT'), said('system', 'NOTE')];
const QUESTION = said('user', 'Question');
const REMINDER = { type: 'text', text: '<system-reminder>\nNOTE\n</system-reminder>' };
const WITH_SYSTEM: readonly Provider[] = ['anthropic', 'ai-sdk', 'openai-responses'];

function chat(messages: readonly Message[], format = COMMAND_FORMAT): Store {
  const store = new Store();
  store.rows.format = format;
  store.run(put());
  for (const message of messages) store.append(message);
  return store;
}

const signatures = (store: Store): string[] =>
  store.text({ provider: 'anthropic' }).match(/sig-\d+/g) ?? [];

/** Also in a fork, and in a fork of that. */
function assertSystem(store: Store, expected: readonly string[]): void {
  for (let forks = 0; forks < 3; forks++, store.fork()) {
    for (const provider of WITH_SYSTEM) {
      const request = store.request(provider);
      RULES[provider](request);
      assert.deepEqual(JSON.stringify(request.system ?? '').match(/[A-Z]{4,}/g) ?? [], expected);
      assert.match(JSON.stringify(request), /NOTE/);
    }
  }
}

describe('a system note', () => {
  it('leaves the request before it unchanged, in every format', () => {
    const store = chat([PROMPT, QUESTION, answer(1)]);
    const requests = PROVIDERS.map((provider) => [provider, store.request(provider)] as const);
    store.append(QUESTION, NOTE);
    for (const [provider, before] of requests) {
      const { system, messages } = store.request(provider);
      assert.deepEqual({ system, messages: messages.slice(0, before.messages.length) }, before);
      assert.match(JSON.stringify(messages.at(-1)), /NOTE/);
    }
    store.append(answer(2));
    assert.deepEqual(signatures(store), ['sig-1', 'sig-2']);
    store.fork();
    assert.deepEqual(signatures(store), ['sig-1', 'sig-2']);
  });

  it('follows the result of a call that it interrupted, and takes the cache mark', () => {
    const call = { type: 'tool_use', id: 'a', name: 'find', input: {} };
    const result = { type: 'tool_result', tool_use_id: 'a', content: 'found' };
    const store = chat([QUESTION, { role: 'assistant', parts: [call] }, NOTE]);
    store.append({ role: 'user', parts: [result] });
    for (const provider of PROVIDERS) RULES[provider](store.request(provider, { cacheTtl: '5m' }));
    assert.deepEqual(store.request('anthropic', { cacheTtl: '5m' }).messages.at(-1), {
      role: 'user',
      content: [result, { ...REMINDER, cache_control: { type: 'ephemeral' } }],
    });
  });

  it('outdates thinking of its own append, whose model saw it in another form', () => {
    const store = chat([QUESTION, answer(1)]);
    store.append(QUESTION, NOTE, answer(2));
    assert.deepEqual(signatures(store), ['sig-1']);
  });

  it('stays a note when a cut takes the messages before it', () => {
    const store = chat([PROMPT, QUESTION, answer(1), NOTE]);
    store.run(put({ policy: policy({ limit: 4, targetRatio: 1 }) }));
    store.append(QUESTION);
    store.append(QUESTION);
    assert.doesNotMatch(store.text({}), /Answer/);
    assertSystem(store, ['PROMPT']);
  });

  it('stays a note when the messages before it are removed', () => {
    const store = chat([QUESTION, NOTE, QUESTION]);
    store.edit(1, null);
    assertSystem(store, []);
  });

  it("is system text directly after a replacement's prompt, but not after a gap", () => {
    const compacted = (...messages: Message[]): Store => {
      const store = chat([QUESTION, answer(1)]);
      store.run(compact([newMessage(PROMPT)]));
      store.append(...messages);
      return store;
    };
    assertSystem(compacted(NOTE, QUESTION), ['PROMPT', 'NOTE']);
    const store = compacted(QUESTION, answer(2), NOTE);
    store.run(put({ policy: policy({ limit: 4, targetRatio: 1 }) }));
    store.append(QUESTION);
    store.append(QUESTION);
    assert.doesNotMatch(store.text({}), /Answer/);
    assertSystem(store, ['PROMPT']);
  });

  it('is system text among the opening messages, also after one of them was removed', () => {
    const store = chat([PROMPT, said('system', 'GONE'), NOTE, QUESTION]);
    store.edit(2, null);
    assertSystem(store, ['PROMPT', 'NOTE']);
  });

  it('is system text if an earlier release stored it', () => {
    const store = chat([PROMPT, QUESTION, said('system', 'FORMER'), answer(1)], FLOOR_FORMAT - 1);
    store.rows.format = COMMAND_FORMAT;
    for (const message of [QUESTION, NOTE, answer(2)]) store.append(message);
    for (let forks = 0; forks < 3; forks++, store.fork()) {
      assert.equal(store.request('ai-sdk').system, 'PROMPT\n\nFORMER');
      assert.deepEqual(signatures(store), ['sig-1', 'sig-2']);
    }
  });
});
