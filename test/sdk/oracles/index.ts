/** The adapters against the frameworks' own stores. Long runs: `npm run property -- adapters`. */
import { test } from 'node:test';
import { createClient } from '../../../sdk/src/index.ts';
import { forEachSeed } from '../../support/oracle/index.ts';
import { url } from '../setup.ts';
import { playLangChain } from './langchain.ts';
import { playLangGraph } from './langgraph.ts';
import { playAgents } from './openai-agents.ts';
import './agents-prices.ts';
import './bills.ts';

const client = createClient({ baseUrl: url });

test('the provider gets what it gets with MemorySession', () =>
  forEachSeed(6, (seed) => playAgents(client, seed)));

test('the provider gets what it gets with InMemoryChatMessageHistory', () =>
  forEachSeed(6, (seed) => playLangChain(client, seed)));

test('the provider gets what it gets with MemorySaver', () =>
  forEachSeed(6, (seed) => playLangGraph(client, seed)));
