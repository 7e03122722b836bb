/**
 * Random conversations through the three APIs, with cuts, retries, slow tools and directives.
 * `npm run property -- prompts` plays many more.
 */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { ROUNDS, SEED } from '../../support/seed.ts';
import { startGateway } from '../calls/setup.ts';
import { startSimulation, type Tally } from './conversation.ts';

const CONVERSATIONS = 8 * ROUNDS;
const EVENTS = [
  'cuts',
  'retries',
  'refusals',
  'outcomes of slow calls',
  'cut prompts with a slow call',
  'cut prompts with a directive',
  'cut prompts that begin with the previous one',
];

const simulation = await startSimulation();
after(simulation.close);
const { url } = await startGateway({ upstream: simulation.url });

test('a prompt has the new messages, open calls and directives, and changes only by a cut', async () => {
  const tally: Tally = {};
  for (let i = 0; i < CONVERSATIONS; i++) await simulation.play(url, SEED + i, { tally });
  for (const event of EVENTS) assert.ok(tally[event], `the conversations had no ${event}`);
});
