/** Which differences between a program's history and the log leave it the log's summary. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { PlannedTurn } from '../../../src/gateway/find/finding.ts';
import { keepsExchanges } from '../../../src/gateway/prompts/kept-exchanges.ts';

const said = (role: string, text: string, more = {}) => ({
  role,
  parts: [{ type: 'text', text }],
  ...more,
});
const QUESTION = said('user', 'Which paint suits a shed?');
const ANSWER = 'Linseed paint lasts longest, but it dries slowly';
const answer = (isComplete: boolean) => {
  const receipt = { request: 'r', count: 1, isComplete, head: {} };
  return said('assistant', ANSWER, { metadata: { fastpaca_answer: receipt } });
};

/** The log has no receipt with `settled`, as after a difference in 0.4.0. */
function keeps(sent: readonly object[], stored: readonly object[]): Promise<boolean> {
  const messages = stored.map((message, i) => ({ ...message, seq: i + 1 }));
  const conversation = { logEnd: async () => ({ prompt: [], messages, isWhole: true }) };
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

test('a complete answer may not, and a stopped one may not be replaced', async () => {
  const keepsAs = (shown: string, isComplete: boolean) =>
    keeps([QUESTION, said('assistant', shown)], [QUESTION, answer(isComplete)]);
  assert.equal(await keepsAs('Linseed paint lasts', true), false);
  assert.equal(await keepsAs('(withheld)', false), false);
});

test('a question may gain passages after it was stored, but may not become empty', async () => {
  const keepsAs = (text: string) =>
    keeps([said('user', text), answer(true)], [QUESTION, answer(true)]);
  assert.equal(await keepsAs('<context>Oak.</context> Which paint suits a shed?'), true);
  assert.equal(await keepsAs(' '), false);
});
