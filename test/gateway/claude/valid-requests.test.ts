/** Repairs that keep a part of a conversation valid for the Messages API. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  withoutBreakpoints,
  withValidBreakpoints,
} from '../../../src/gateway/protocols/cache-breakpoints.ts';
import {
  validCut,
  validWindow,
  withFreshThinking,
} from '../../../src/gateway/protocols/messages-cuts.ts';
import { OPENING } from '../../../src/providers/index.ts';
import { assistant, MARK, result, text, use, user, type Json } from './setup.ts';
import { listOf, madeRequest, valuesOf } from '../turns/made-request.ts';

const marked = (words: string) => text(words, { cache_control: MARK });
const [Q, A] = [user(text('Q')), assistant(text('A'))];
const STAND_IN = { role: 'user', content: OPENING };
const NOTE = { role: 'system', content: 'Note' };
const EMPTY = { role: 'system', content: [] };
const COMPACTED = assistant({ type: 'compaction', content: 'C' });
const SIGNED = assistant({ type: 'compaction', content: 'C', signature: 's' });
const CITING = assistant(text('A', { citations: [{ cited_text: 'T' }] }));
const SEARCHED = assistant({ type: 'web_search_tool_result' });
const CODE = assistant(
  { type: 'server_tool_use', id: 's' },
  { ...use('t'), caller: { tool_id: 's' } },
);
const PASSAGES = user(text('<earlier_messages>'));

// prettier-ignore
const CUTS: [name: string, kept: object[], valid: object[], dropped?: object[], request?: Json][] = [
  ['opens with an answer', [A, Q], [STAND_IN, A, Q]],
  ['opens with a compaction', [COMPACTED, Q], [COMPACTED, Q]],
  ['has lost no source', [Q, CITING], [Q, CITING], [Q]],
  ['has lost a search result', [Q, CITING], [Q, A], [Q, user({ type: 'search_result' })]],
  ['has lost a page', [Q, CITING], [Q, A], [assistant({ type: 'web_search_result' })]],
  ['has the code of a call', [Q, CODE], [Q, CODE]],
  ['has a system message before a question', [Q, NOTE, Q, A], [Q, Q, NOTE, A]],
  ['ends with a system message after an answer', [Q, A, NOTE], [Q, A, STAND_IN, NOTE]],
  ['has a system message after a server tool', [Q, SEARCHED, NOTE, A], [Q, SEARCHED, NOTE, A]],
  ['has an empty system message', [Q, EMPTY, NOTE, A, EMPTY], [Q, EMPTY, NOTE, A, EMPTY]],
  ['has passages and a mark of the request', [Q, A, PASSAGES, Q], [Q, assistant(marked('A')), PASSAGES, Q], [], { cache_control: MARK }],
  ['has passages and no mark', [Q, A, PASSAGES, Q], [Q, A, PASSAGES, Q]],
  ['has passages and four marks', [Q, A, PASSAGES, Q], [Q, A, PASSAGES, Q], [], { cache_control: MARK, system: ['1', '2', '3'].map(marked) }],
];

for (const [name, kept, valid, dropped = [], request = {}] of CUTS) {
  test(`a valid cut that ${name}`, () => {
    assert.deepEqual(
      valuesOf(validCut({ kept: listOf(kept), dropped: listOf(dropped) }, madeRequest(request))),
      valid,
    );
  });
}

const ASKED = { messages: [user(marked('Q'))] };

// prettier-ignore
const WINDOWS: [name: string, shown: object[], fields: object, request: Json, valid: object[]][] = [
  ['two signed compactions', [Q, SIGNED, Q, SIGNED, Q], {}, {}, [SIGNED, Q]],
  ['an unsigned compaction', [Q, COMPACTED, Q], {}, {}, [Q, COMPACTED, Q]],
  ['a translated question', [Q, A, Q], { changed: [2] }, ASKED, [Q, A, user(marked('Q'))]],
  ['no translation', [Q], { changed: [] }, ASKED, [Q]],
  ['an answer at its end', [Q, A], {}, ASKED, [Q, A]],
  ['a mark in its last message', [user(marked('1'), text('2'))], {}, ASKED, [user(marked('1'), text('2'))]],
  ['passages', [Q, A, PASSAGES, Q], { recalled: { text: 'P' } }, { cache_control: MARK }, [Q, assistant(marked('A')), PASSAGES, Q]],
];

const windowOf = (shown: object[], fields: object) =>
  ({ messages: listOf(shown), fields }) as never;

for (const [name, shown, fields, request, valid] of WINDOWS) {
  test(`a valid window with ${name}`, () => {
    assert.deepEqual(
      valuesOf(validWindow(windowOf(shown, fields), madeRequest(request)).messages),
      valid,
    );
  });
}

test('the changed messages of a window are counted from its compaction', () => {
  const window = windowOf([Q, A, Q, SIGNED, Q], { changed: [2, 3, 4] });
  assert.deepEqual(validWindow(window, madeRequest({})).fields.changed, [0, 1]);
});

test('only the newest answers keep their thinking, and an answer with nothing else goes', () => {
  const thinks = assistant({ type: 'thinking' }, text('A'));
  const history = [Q, assistant({ type: 'redacted_thinking' }), Q, thinks, Q, thinks];
  assert.deepEqual(valuesOf(withFreshThinking(listOf(history), 1)), [Q, Q, A, Q, thinks]);
  assert.deepEqual(valuesOf(withFreshThinking(listOf(history), 5)), history);
});

const HOUR = { cache_control: { ...MARK, ttl: '1h' } };

// `h` has a mark for an hour, `m` one for five minutes, and `-` none.
// prettier-ignore
const MARKS: [name: string, messages: string, others: Json, valid: string][] = [
  ['marks in the order of their lifetimes', 'hhmm', {}, 'hhmm'],
  ['short marks before a long one', 'mhmhm', {}, '-h-hm'],
  ['a short mark on a tool', 'hm', { tools: [marked('T')] }, '-m'],
  ['a long mark on a tool', 'hmmm', { tools: [HOUR] }, '-mmm'],
  ['a short mark of the request', 'hm', { cache_control: MARK }, 'hm'],
  ['a long mark of the request', 'hm', HOUR, 'h-'],
];

for (const [name, marks, others, valid] of MARKS) {
  test(`the cache marks that stay with ${name}`, () => {
    const texts = listOf([...marks].map((mark) => user(mark === 'h' ? HOUR : marked('Q'))));
    const kept = withValidBreakpoints(texts, { others, isPrompt: () => false });
    assert.equal(
      kept.map((each, i) => (each.json.includes('cache_control') ? marks[i] : '-')).join(''),
      valid,
    );
  });
}

test("a block loses its inner marks too, and the request's own keeps them", () => {
  const block = result('t', [marked('R')]);
  assert.deepEqual(
    [withoutBreakpoints(block), block],
    [result('t', [text('R')]), result('t', [marked('R')])],
  );
});
