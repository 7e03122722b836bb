/** Claude's thinking stays in a window exactly while everything before it is as the model saw it. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { WindowQuery } from '../../src/queries/queries.ts';
import { fork } from '../contexts/models/edits.ts';
import { append, compact, MemoryRows, policy, put } from '../support/contexts-fixture.ts';
import type { Fields } from './rules/json.ts';
import { newMessage, Store, stored, type Message } from './simulation/store.ts';

const text = (said: string): Fields => ({ type: 'text', text: said });
const thinking = (n: number): Fields => ({ type: 'thinking', thinking: '', signature: `sig-${n}` });
const user = (said: string): Message => ({ role: 'user', parts: [text(said)] });
const answer = (n: number, ...parts: Fields[]): Message => ({
  role: 'assistant',
  parts: [thinking(n), ...(parts.length > 0 ? parts : [text(`Answer ${n}`)])],
});

/** Each turn has two messages and 30 tokens. */
function talk(store: Store, ...turns: number[]): Store {
  for (const n of turns)
    for (const message of [user(`Question ${n}`), answer(n)]) store.append(message);
  return store;
}

function chat(settings: Parameters<typeof put>[0] = {}): Store {
  const store = stored([], settings);
  return talk(store, 1, 2, 3);
}

function kept(store: Store, query: Partial<WindowQuery> = {}): number[] {
  return [...store.text({ provider: 'anthropic', ...query }).matchAll(/sig-(\d+)/g)].map(([, n]) =>
    Number(n),
  );
}

describe('thinking', () => {
  const changes: readonly (readonly [string, (store: Store) => void, number[]])[] = [
    ['nothing', () => undefined, [1, 2, 3]],
    [
      'a compaction',
      (store) => store.run(compact([newMessage(user('Summary'))], { keepFromSeq: 3 })),
      [],
    ],
    [
      'a system message',
      (store) => store.append({ role: 'system', parts: [text('Now read-only.')] }),
      [1, 2, 3],
    ],
    ['an edit', (store) => store.edit(3, user('Other')), [1]],
    ['an edit behind a block', (store) => store.edit(4, answer(2, text('Other'))), [1, 2]],
    [
      'an edit before a block in its message',
      (store) => store.edit(4, { role: 'assistant', parts: [text('Well'), ...answer(2).parts] }),
      [1],
    ],
    [
      'an edit of metadata and key order',
      (store) =>
        store.edit(3, {
          role: 'user',
          parts: [{ text: 'Question 2', type: 'text' }],
          metadata: { liked: true },
        }),
      [1, 2, 3],
    ],
    [
      'an edit that was undone',
      (store) => ['Other', 'Question 2'].forEach((said) => store.edit(3, user(said))),
      [1, 2, 3],
    ],
    ['a removal', (store) => store.edit(4, null), [1]],
    ['a rewind', (store) => store.rewind(4), [1, 2]],
  ];
  for (const [name, change, valid] of changes) {
    it(`after ${name}: ${valid.length} of 3 blocks stay, with later ones, also in forks`, () => {
      const store = chat();
      assert.deepEqual(kept(store), [1, 2, 3]);
      change(store);
      assert.deepEqual(kept(talk(store, 4)), [...valid, 4]);
      assert.deepEqual(kept(store, { provider: 'ai-sdk' }), [...valid, 4]);
      assert.deepEqual(kept(store, { atVersion: 6 }), [1, 2, 3]);
      store.fork();
      talk(store, 5).fork();
      assert.deepEqual(kept(store), [...valid, 4, 5]);
    });
  }

  it('leaves with a cut, and the prefix is stable from then on', () => {
    const store = talk(chat({ tokenBudget: 140, triggerRatio: 1 }), 4, 5);
    assert.deepEqual(kept(store), []);
    const before = store.request('anthropic').messages;
    assert.deepEqual(kept(talk(store, 6, 7)), [6, 7]);
    assert.deepEqual(store.request('anthropic').messages.slice(0, before.length), before);
    assert.deepEqual(
      store.omitted('anthropic'),
      [8, 10].map((seq) => ({ seq, index: 0, type: 'thinking', reason: 'prefix_changed' })),
    );
    assert.deepEqual(
      new Set(store.omitted('openai').map(({ reason }) => reason)),
      new Set(['not_accepted']),
    );
  });

  it('is the same once the messages that left are only in the archive', () => {
    const store = talk(chat({ tokenBudget: 140, triggerRatio: 1 }), 4, 5, 6);
    store.run({
      type: 'ack_archived',
      context: 'c',
      acks: [{ context: 'c', upto: 12, version: 12, configRevision: 0 }],
      tailKeep: 0,
    });
    assert.equal(store.rows.head.trimmedSeq, 6);
    assert.deepEqual(kept(store), [6]);
  });

  it('leaves when a late result replaces the placeholder before it', () => {
    const store = chat();
    store.append(
      user('Find it'),
      answer(4, { type: 'tool_use', id: 'a', name: 'find', input: {} }),
    );
    assert.deepEqual(kept(talk(store, 5, 6)), [1, 2, 3, 4, 5, 6]);
    store.append({
      role: 'user',
      parts: [{ type: 'tool_result', tool_use_id: 'a', content: 'found' }],
    });
    assert.deepEqual(kept(store), [1, 2, 3, 4]);
  });

  it('stays in a window over its budget until that begins elsewhere', () => {
    const store = stored([], { tokenBudget: 80, policy: policy({ strategy: 'manual' }) });
    store.append({ role: 'user', parts: Array.from({ length: 9 }, () => text('Long')) });
    assert.deepEqual(kept(talk(store, 1, 2)), [1, 2]);
    assert.deepEqual(kept(store, { full: true }), []);
    assert.deepEqual(kept(store, { budgetTokens: 40 }), []);
    const like = (n: number) => store.edit(2, { ...user('Question 1'), metadata: { n } });
    while (store.version < 2 + 64) like(store.version);
    assert.deepEqual(kept(store), [1, 2]);
    like(0);
    assert.ok(!kept(store).includes(1));
    assert.deepEqual(kept(talk(store, 3)), []);
  });

  it('is judged by the window that its message names', () => {
    const store = chat();
    store.append(user('Question 4'));
    const { version } = store;
    store.run(compact([newMessage(user('Summary'))], { keepFromSeq: 7 }));
    store.append({ ...answer(4), metadata: { fastpaca_window: { version } } });
    assert.deepEqual(kept(talk(store, 5)), [5]);
  });

  it('is valid under the budget that its message names', () => {
    const store = chat();
    store.append(user('Question 4'));
    const named = { fastpaca_window: { version: store.version, budget_tokens: 65 } };
    store.append({ ...answer(4), metadata: named });
    assert.deepEqual([kept(store), kept(store, { budgetTokens: 85 })], [[1, 2, 3], [4]]);
  });

  it('stays in an answer that names the window before the answer that it replaces', () => {
    const store = chat();
    store.run(
      append([newMessage({ ...answer(4), metadata: { fastpaca_window: { version: 5 } } })], {
        rewindTo: 5,
      }),
    );
    assert.deepEqual(kept(store), [1, 2, 4]);
  });

  it('leaves behind a part of its own message that skip_parts took out', () => {
    const store = stored([], {
      tokenBudget: 60,
      triggerRatio: 1,
      policy: policy({ strategy: 'skip_parts', targetRatio: 1, skipKinds: ['server', 'web'] }),
    });
    const search = [
      { type: 'server_tool_use', id: 'srvtoolu_1', name: 'web_search', input: {} },
      { type: 'web_search_tool_result', tool_use_id: 'srvtoolu_1', content: [] },
    ];
    store.append(user('Search'), answer(1, ...search, thinking(2), text('Found')));
    assert.deepEqual(kept(store), [1, 2]);
    store.append(user('And?'));
    assert.deepEqual(kept(store), [1]);
  });

  it('stays while a UI message of the AI SDK grows by its steps', () => {
    const store = chat();
    const reasoning = (n: number): Fields => ({
      type: 'reasoning',
      text: 'Hm',
      providerMetadata: { anthropic: { signature: `sig-${n}` } },
    });
    const step = (state: Fields): Fields[] => [
      { type: 'step-start' },
      ...[4, 5].flatMap((n) => [
        reasoning(n),
        { type: 'tool-find', toolCallId: `c${n}`, input: {}, ...state },
      ]),
    ];
    store.append(user('Find both'), {
      role: 'assistant',
      parts: step({ state: 'input-available' }),
    });
    store.edit(8, {
      role: 'assistant',
      parts: [
        ...step({ state: 'output-available', output: 'found' }),
        { type: 'step-start' },
        reasoning(6),
        text('Done'),
      ],
    });
    assert.deepEqual(kept(store, { provider: 'ai-sdk' }), [1, 2, 3, 4, 5, 6]);
    assert.deepEqual(
      store
        .request('ai-sdk')
        .messages.slice(7)
        .map(({ role }) => role),
      ['assistant', 'tool', 'assistant'],
    );
    store.edit(8, {
      role: 'assistant',
      parts: [
        ...step({ state: 'output-error', errorText: 'Masked' }),
        { type: 'step-start' },
        reasoning(7),
        text('Sorry'),
      ],
    });
    assert.equal(kept(store, { provider: 'ai-sdk' }).includes(7), false);
  });

  it('is left out of a fork without marks, which an earlier release made', () => {
    const source = new MemoryRows();
    source.run(put(), 1);
    source.run(append([user('Question'), answer(1)].map(newMessage)), 2);
    const store = new Store();
    fork(source, store.rows);
    assert.deepEqual(kept(talk(store, 2)), [2]);
  });

  it('costs an append the same few reads, however long the conversation', () => {
    const readsAfter = (turns: number): number => {
      const store = talk(
        chat({ tokenBudget: 1_000_000, policy: policy({ limit: 10_000 }) }),
        ...Array.from({ length: turns }, (_, n) => n + 4),
      );
      kept(store);
      talk(store, 0).rows.reads.clear();
      assert.equal(kept(store).length, turns + 4);
      return [...store.rows.reads.values()].reduce((sum, reads) => sum + reads);
    };
    assert.equal(readsAfter(500), readsAfter(5));
  });
});
