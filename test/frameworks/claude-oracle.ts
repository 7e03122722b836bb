/**
 * Random sessions with the SDK's own store and with ours. All are played at the store's interface:
 * the program resumes from the loaded entries alone. Every hundredth seed also runs the program.
 */
import assert from 'node:assert/strict';
import { mkdtempSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import * as claude from '@anthropic-ai/claude-agent-sdk';
import { createClient } from '@fastpaca/client';
import {
  FastpacaSessionStore,
  type SessionEntry as Entry,
  type SessionKey,
} from '@fastpaca/client/claude-agent-sdk';
import { sendResponse, serveModel } from '../support/model/index.ts';
import {
  assertSameBills,
  assertSameRequests,
  Dice,
  forEachSeed,
  type Bill,
} from '../support/oracle/index.ts';
import {
  billOf,
  Provider,
  randomUsage,
  withoutUuids,
  type Block,
  type ModelRequest,
} from './anthropic.ts';

type Store = claude.InMemorySessionStore | FastpacaSessionStore;

const client = createClient();
const dir = '/project';
const projectKey = '-project';
const IMAGE = { type: 'base64', media_type: 'image/png', data: btoa('\0png'.repeat(18_000)) };
const TEXTS = ['Hello', 'Grüße 🚲 \ud83d', '"a"\n\\b\0', '', 'word '.repeat(400)];

/** The shapes that Claude Code 2.1 writes. */
class Transcript {
  readonly ledger: Bill[] = [];
  readonly #dice: Dice;
  #parentUuid: string | null = null;

  constructor(dice: Dice) {
    this.#dice = dice;
  }

  turn(): Entry[] {
    const dice = this.#dice;
    const text = dice.chance(0.01) ? 'large '.repeat(100_000) : dice.pick(TEXTS);
    const blocks = [
      { type: 'image', source: IMAGE },
      { type: 'text', text },
    ];
    const entries = [{ type: 'queue-operation' }, this.#user(dice.chance(0.1) ? blocks : text)];
    while (dice.chance(0.4)) entries.push(...this.#call('tool_use'));
    if (dice.chance(0.15)) entries.push(...this.#call(null), this.#user('[Request interrupted]'));
    else entries.push(...this.#call('end_turn'));
    const message = { id: dice.name('note'), model: '<synthetic>', content: [], usage: {} };
    if (dice.chance(0.1)) entries.push(this.#entry('assistant', { message }));
    if (dice.chance(0.1)) entries.push(this.#entry('system', { subtype: 'compact_boundary' }));
    return [...entries, { type: 'last-prompt', lastPrompt: text }];
  }

  /** `null`: the call is interrupted. */
  #call(reason: string | null): Entry[] {
    const dice = this.#dice;
    const [id, model, usage] = [dice.name('msg'), dice.pick(['opus', 'haiku']), randomUsage(dice)];
    this.ledger.push(billOf(model, usage));
    const use = () => ({
      type: 'tool_use',
      id: dice.name('toolu'),
      name: 'Read',
      input: { z: 1, a: 1e21 },
    });
    const blocks: Block[] = [
      { type: 'thinking', thinking: dice.pick(TEXTS), signature: dice.name('s') },
      { type: 'server_tool_use', id, name: 'web_search', input: {} },
      { type: 'web_search_tool_result', tool_use_id: id, content: [] },
      ...(reason === 'tool_use' ? [use(), use()] : []),
    ].filter(() => dice.chance(0.4));
    blocks.push(reason === 'tool_use' ? use() : { type: 'text', text: dice.pick(TEXTS) });
    // Older versions write a block before the call has its final usage.
    const early = dice.chance(0.5)
      ? { stop_reason: null, usage: { ...usage, output_tokens: 1 } }
      : {};
    return blocks.flatMap((block, i) => {
      const whole = { id, model, role: 'assistant', content: [block], stop_reason: reason, usage };
      const message = { ...whole, ...(i < blocks.length - 1 && early) };
      const entries = [this.#entry('assistant', { message })];
      if (block.type !== 'tool_use') return entries;
      entries.push(this.#user([{ type: 'tool_result', tool_use_id: block['id'], content: 'ok' }]));
      return dice.chance(0.2) ? [...entries, { ...this.#user('A skill'), isMeta: true }] : entries;
    });
  }

  #user(content: unknown): Entry {
    return this.#entry('user', { message: { role: 'user', content } });
  }

  #entry(type: string, fields: object): Entry {
    const [parentUuid, uuid] = [this.#parentUuid, this.#dice.name('entry')];
    this.#parentUuid = uuid;
    return { parentUuid, type, uuid, ...fields };
  }
}

/** Each turn has a new store. Returns the ledger, and all that was loaded. */
async function playEntries(seed: number, newStore: () => Store) {
  const dice = new Dice(seed);
  const transcript = new Transcript(dice);
  const loaded: unknown[] = [];
  let sessionId: string = crypto.randomUUID();
  for (let turns = dice.between(1, 3); turns > 0; turns--) {
    const sessionStore = newStore();
    const key = { projectKey, sessionId };
    const sub = { ...key, subpath: `subagents/${dice.name('agent')}` };
    for (const each of dice.chance(0.2) ? [key, sub] : [key]) {
      for (const entries = transcript.turn(); entries.length > 0;) {
        const batch = entries.splice(0, dice.pick([1, 2, 5, 100]));
        await sessionStore.append(each, batch);
        const repeated = batch.filter(({ uuid }) => uuid !== undefined);
        const retrying = dice.pick([null, null, null, null, sessionStore, newStore()]);
        // The SDK's own store would keep both copies.
        if (retrying instanceof FastpacaSessionStore) await retrying.append(each, repeated);
      }
      loaded.push(structuredClone(await newStore().load(each)));
    }
    if (dice.chance(0.1)) loaded.push((await sessionStore.listSubkeys(key)).sort());
    const fork = dice.between(1, 10);
    if (fork === 1) {
      ({ sessionId } = await claude.forkSession(sessionId, { sessionStore, dir }));
    } else if (fork <= 4) {
      // As the program forks a session that it resumes. Older versions do not mark the copies.
      const entries = (await sessionStore.load(key)) ?? [];
      sessionId = crypto.randomUUID();
      const mark = fork === 2 && { requestSessionId: key.sessionId };
      for (const copies = entries.map((entry) => ({ ...entry, ...mark })); copies.length > 0;)
        await newStore().append({ projectKey, sessionId }, copies.splice(0, dice.pick([3, 100])));
    }
  }
  loaded.push(await claude.getSessionMessages(sessionId, { sessionStore: newStore(), dir }));
  return { ledger: transcript.ledger, sent: loaded };
}

function blocksOf(dice: Dice, { tools = [], messages }: ModelRequest): Block[] {
  const thinking = { type: 'thinking', thinking: 'Hm.', signature: dice.name('s') };
  const blocks: Block[] = [thinking, { type: 'text', text: dice.name('Grüße') }];
  const isMain = tools.some(({ name }) => name === 'Agent');
  if (!isMain || JSON.stringify(messages.slice(-2)).includes('tool_result')) return blocks;
  const task = {
    description: 'Ask',
    prompt: 'Hi',
    subagent_type: 'helper',
    run_in_background: false,
  };
  const call = dice.pick([
    { name: 'Read', input: { file_path: join(import.meta.dirname, 'package.json') } },
    { name: 'Agent', input: task },
  ]);
  return [...blocks, { type: 'tool_use', id: dice.name('toolu'), ...call }];
}

/** As older versions of the program append the copies of a fork. */
function withoutMarks(store: Store): Store {
  const append = store.append.bind(store);
  store.append = (key: SessionKey, entries: readonly Entry[]) =>
    append(
      key,
      entries.map(({ requestSessionId: _mark, ...entry }) => entry),
    );
  return store;
}

/** Each turn has a new process and home. Returns the ledger, and the requests. */
async function playProgram(seed: number, newStore: () => Store) {
  const dice = new Dice(seed);
  const provider = new Provider(dice);
  let refusals = 1;
  const server = await serveModel((seen) => {
    if (!seen.url.startsWith('/v1/messages?')) return seen.out.writeHead(404).end();
    const body: ModelRequest = JSON.parse(seen.text);
    if (body.tools?.length && refusals-- > 0) return seen.out.writeHead(500).end();
    return sendResponse(seen, provider.answer(body, blocksOf(dice, body)));
  });
  after(server.close);
  // The server refuses tunnels, so no request leaves this machine.
  const url = server.origin;
  const proxies = { HTTPS_PROXY: url, HTTP_PROXY: url, NO_PROXY: '127.0.0.1' };
  const env = { ...process.env, ...proxies, ANTHROPIC_BASE_URL: url, ANTHROPIC_API_KEY: 'none' };
  let resume: string | undefined;
  for (const prompt of ['First', 'Second']) {
    const options: claude.Options = {
      sessionStore: withoutMarks(newStore()),
      sessionStoreFlush: dice.pick(['eager', 'batched']),
      tools: ['Read', 'Agent'],
      allowedTools: ['Read', 'Agent'],
      agents: { helper: { description: 'Helps.', prompt: 'Help.', tools: ['Read'] } },
      env: { ...env, CLAUDE_CONFIG_DIR: mkdtempSync(join(homedir(), 'claude-')) },
      ...(resume && { resume, forkSession: dice.chance(0.5) || seed === 1 }),
    };
    for await (const message of claude.query({ prompt, options })) resume = message.session_id;
    if (dice.chance(0.3)) {
      resume = (await claude.forkSession(String(resume), { sessionStore: newStore() })).sessionId;
    }
  }
  const requests = provider.requests.map((request) => ({ ...request, metadata: null }));
  const varying = /\ba[\da-f]{16}\b|duration_ms: \d+|claude-resume-[\w-]+|\/claude-\w{6}\b/g;
  const sent = JSON.parse(JSON.stringify(requests).replace(varying, '')) as unknown[];
  return { ledger: provider.ledger, sent };
}

async function compare(seed: number, play: typeof playEntries): Promise<void> {
  const own = new claude.InMemorySessionStore();
  const oracle = await play(seed, () => own);
  const prefix = `${crypto.randomUUID()}:`;
  const reports: Promise<unknown>[] = [];
  // The program chooses the prompt, so a small budget changes nothing.
  const settings = { budget: seed % 2 === 0 ? 50 : 1_000_000 };
  const options = {
    client,
    prefix,
    settings,
    waitUntil: (work: Promise<unknown>) => reports.push(work),
  };
  const ours = await play(seed, () => new FastpacaSessionStore(options));
  const plain = (sent: unknown[]): unknown[] =>
    withoutUuids(JSON.parse(JSON.stringify(sent).replace(/"timestamp":"[^"]*"/g, '"timestamp":0')));
  assertSameRequests(plain(ours.sent), plain(oracle.sent));
  // The order of a tool's arguments is part of the prompt.
  assert.doesNotMatch(JSON.stringify(ours.sent), /"input":\{"a"/);
  await Promise.all(reports);
  const contexts = [];
  for await (const { id } of client.contexts({ prefix })) contexts.push(client.context(id));
  await assertSameBills(contexts, ours.ledger, 0);
  // The archive takes the message after a call's version for its answer.
  for (const context of contexts) {
    const starts = new Map<unknown, number>();
    for await (const { version, role, metadata } of context.messages()) {
      const id = /"msg[\w-]+"/.exec(JSON.stringify(metadata))?.[0];
      if (role === 'assistant' && !starts.has(id)) starts.set(id, version);
    }
    const { calls } = await context.costs();
    for (const { version } of calls) assert.ok([...starts.values()].includes(version + 1));
  }
}

test("sessions resume as from the SDK's own store, and each call is billed once", () =>
  forEachSeed(10, async (seed) => {
    await compare(seed, playEntries);
    if (seed % 100 === 1) await compare(seed, playProgram);
  }));
