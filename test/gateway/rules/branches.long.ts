/** Which displaced messages are still found, in every way through the gateway. */
import assert from 'node:assert/strict';
import { refuse } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { gateway, rule, type Chat } from './ways.ts';

const FIRST = 'Where is the order that I placed last week, and when will it arrive here?';
/** Two exchanges, because requests that share only the first may be strangers'. */
const OPENING = [FIRST, 'A1', 'Q2', 'A2'];

/** Texts with a #, oldest first. Those of branches are in brackets. */
async function found(chat: Chat): Promise<string> {
  const [id, ...others] = await chat.contexts();
  assert.deepEqual(others, []);
  const { messages } = await gateway.get(`${id}/find?q=%23&limit=100`);
  return (messages as { snippet: string; branch?: true }[])
    .map(({ snippet, branch }) => (branch ? `[${snippet}]` : snippet))
    .toReversed()
    .join(' ');
}

/** At a context's URL there are no branches. */
async function assertFound(chat: Chat, expected: string): Promise<void> {
  const line = expected.split(' ').filter((text) => !text.startsWith('['));
  assert.equal(await found(chat), chat.way.url === 'apps' ? expected : line.join(' '));
}

async function displace(chat: Chat): Promise<void> {
  await chat.ask([FIRST], 'A1');
  await chat.ask(OPENING.slice(0, -1), 'A2');
  await chat.ask([...OPENING, '#book'], '#booked');
  await chat.ask([...OPENING, '#title'], '#titled');
}

rule('a branch is found once, also if it returns with a refused question', async (chat) => {
  await displace(chat);
  await assertFound(chat, '[#book] [#booked] #title #titled');
  const history = [...OPENING, '#book', '#booked'];
  for (let i = 0; i < 2; i++) await chat.send([...history, '#rude'], (seen) => refuse(seen, 'No.'));
  if (chat.way.url === 'apps') await assertFound(chat, '[#title] [#titled] [#book] [#booked]');
  await chat.ask([...history, '#pay'], '#paid');
  await assertFound(chat, '[#title] [#titled] #book #booked #pay #paid');
});

rule('a rewind takes back the branches of its messages, and makes none', async (chat) => {
  await displace(chat);
  const [id] = await chat.contexts();
  await chat.ask([...OPENING, '#title'], '#retitled');
  await assertFound(chat, '[#book] [#booked] #title [#titled] #retitled');
  assert.doesNotMatch(JSON.stringify(await gateway.get(`${id}/context`)), /#book|#titled/);
  await call(`${gateway.url}/v1/contexts/${id}/rewind`, 'POST', { to_seq: 4 });
  await assertFound(chat, '[#book] [#booked]');
  await call(`${gateway.url}/v1/contexts/${id}/rewind`, 'POST', { to_seq: 3 });
  await assertFound(chat, '');
});
