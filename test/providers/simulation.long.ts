/** Many random conversations with stand-ins for the providers, in which every event occurs. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { PROVIDERS } from '../../src/providers/index.ts';
import { ROUNDS, SEED } from '../support/seed.ts';
import { simulate, type Tally } from './simulation/conversation.ts';

const CONVERSATIONS = 200 * ROUNDS;

it('no request is refused or lacks its floor, and valid reasoning stays', async () => {
  const tally: Tally = {};
  for (let seed = SEED; seed < SEED + CONVERSATIONS; seed++) await simulate(seed, tally);
  const events = [
    'cuts',
    'edits',
    'rewinds',
    'forks',
    'compactions',
    'late results',
    'paused turns',
    'reasoning kept',
    'marked requests',
    'floor: the question',
    'floor: the newest step',
    'floor: the system prompt',
    'floor: results shortened',
    'filled after a cut',
  ];
  for (const event of [...events, ...PROVIDERS.map((provider) => `requests for=${provider}`)])
    assert.ok((tally[event] ?? 0) > CONVERSATIONS / 6, event);
  for (const event of ['refills', 'filled after a refill', 'cuts of steps'])
    assert.ok((tally[event] ?? 0) > CONVERSATIONS / 60, event);
});
