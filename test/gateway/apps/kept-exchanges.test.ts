/** Which differences between a program's history and the log leave it the log's summary. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { PlannedTurn } from '../../../src/gateway/find/finding.ts';
import { keepsExchanges, settledDigestOf } from '../../../src/gateway/prompts/kept-exchanges.ts';

const said = (role: string, text: string, more = {}) => ({
  role,
  parts: [{ type: 'text', text }],
  ...more,
});
const QUESTION = said('user', 'Which paint suits a shed?');
const ANSWER = 'Linseed paint lasts longest, but it dries slowly';
const LONG_ANSWER = `${ANSWER}. ${'Give each coat a week. '.repeat(30)}`;
const NEXT = [said('user', 'And the roof?'), said('assistant', 'Tar it.')];
const answer = (isComplete: boolean, text = ANSWER, settled?: string) => {
  const receipt = { request: 'r', count: 1, isComplete, head: {}, settled };
  return said('assistant', text, { metadata: { fastpaca_answer: receipt } });
};

function keeps(sent: readonly object[], stored: readonly object[], isWhole = true) {
  const messages = stored.map((message, i) => ({ ...message, seq: i + 1 }));
  const conversation = { logEnd: async () => ({ prompt: [], messages, isWhole }) };
  const anchor = { seq: stored.length, answer: { end: sent.length, chain: 'other' } };
  const planned = {
    own: { anchor, conversation },
    previous: {},
    messages: sent,
    log: { messages },
  };
  return keepsExchanges(planned as unknown as PlannedTurn);
}

test('a stopped answer may lack its last words, and have a note instead', async () => {
  for (const shown of ['Linseed paint lasts', 'Linseed paint lasts l [stopped]', 'Lin'])
    assert.ok(await keeps([QUESTION, said('assistant', shown)], [QUESTION, answer(false)]), shown);
});

test('a complete answer may not', async () => {
  const sent = [QUESTION, said('assistant', 'Linseed paint lasts')];
  assert.equal(await keeps(sent, [QUESTION, answer(true)]), false);
});

test('a stopped answer may not lack more than its last words', async () => {
  const keepsAs = (shown: string) =>
    keeps([QUESTION, said('assistant', shown)], [QUESTION, answer(false, LONG_ANSWER)]);
  assert.equal(await keepsAs(`${LONG_ANSWER.slice(0, -40)} [stopped]`), true);
  for (const shown of ['L', `${ANSWER} [redacted]`, '(withheld)'])
    assert.equal(await keepsAs(shown), false, shown);
});

test('the parts of a stopped answer share that limit', async () => {
  const parts = LONG_ANSWER.split('.').map((text) => ({ type: 'text', text }));
  const stored = [QUESTION, { ...answer(false), parts }];
  assert.equal(await keeps([QUESTION, said('assistant', ANSWER)], stored), false);
});

test('an answer that was stopped in its first words may be empty or absent', async () => {
  for (const shown of [[], [said('assistant', '')]]) {
    const keepsOf = (stored: object) =>
      keeps([QUESTION, ...shown, ...NEXT], [QUESTION, stored, ...NEXT]);
    assert.equal(await keepsOf(answer(false, 'Sure')), true);
    assert.equal(await keepsOf(answer(false, '<think>Hm')), true);
    assert.equal(await keepsOf(answer(false, LONG_ANSWER)), false);
    assert.equal(await keepsOf(answer(true, 'Sure')), false);
  }
});

test('the question of such an answer may not be absent', async () => {
  assert.equal(await keeps(NEXT, [QUESTION, answer(false, 'Sure'), ...NEXT]), false);
});

test('only the newest two questions of the log may lose their passages', async () => {
  const sent = [QUESTION, answer(true)];
  const stored = [
    said('user', '<context>Oak.</context> Which paint suits a shed?'),
    answer(true, ANSWER, settledDigestOf([])),
  ];
  assert.equal(await keeps(sent, stored), true);
  assert.equal(await keeps([...sent, ...NEXT], [...stored, ...NEXT]), true);
  assert.equal(await keeps([...sent, ...NEXT, ...NEXT], [...stored, ...NEXT, ...NEXT]), false);
});

test('a question may gain passages after it was stored, but may not become empty', async () => {
  const keepsAs = (text: string) =>
    keeps([said('user', text), answer(true)], [QUESTION, answer(true)]);
  assert.equal(await keepsAs('<context>Oak.</context> Which paint suits a shed?'), true);
  assert.equal(await keepsAs(' '), false);
});

test('an answer whose question lies before the part of the log that was read proves nothing', async () => {
  const sent = [said('user', 'Which **** suits a shed?'), answer(true), ...NEXT];
  const stored = [answer(true, ANSWER, settledDigestOf([QUESTION])), ...NEXT];
  assert.equal(await keeps(sent, stored, false), false);
});
