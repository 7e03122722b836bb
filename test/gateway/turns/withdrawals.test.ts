/** Model calls in each API and at each URL, interleaved with generated changes of their logs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { json, say, type Seen } from '../../support/model/index.ts';
import { call, until } from '../../support/processes.ts';
import { ROUNDS } from '../../support/seed.ts';
import { startGateway } from '../calls/setup.ts';

const { model, url, get, stored } = await startGateway();

const APIS = { 'chat/completions': 'messages', responses: 'input', 'v1/messages': 'messages' };
const WAYS = ['contexts', 'apps'].flatMap((kind) =>
  Object.entries(APIS).flatMap(([path, member]) =>
    [false, true].map((stream) => ({ kind, path, member, stream })),
  ),
);
const KINDS = ['edit', 'remove', 'rewind', 'resend', 'restart', 'clear', 'vote', 'remark'] as const;

interface Change {
  readonly kind: (typeof KINDS)[number];
  /** Counts messages from the log's end. */
  readonly back: number;
}

interface Message {
  readonly seq: number;
  readonly role: string;
  readonly content: string;
}

let names = 0;
const said = (role: string) => ({ role, parts: [{ type: 'text', text: `Text ${++names}` }] });

async function logOf(id: string): Promise<Message[]> {
  const { messages = [] } = await get(`${id}/messages`);
  return (messages as (Message & ReturnType<typeof said>)[]).map(({ seq, role, parts }) => ({
    seq,
    role,
    content: parts[0]?.text ?? '',
  }));
}

/** False if the log has nothing to change. */
async function change(id: string, { kind, back }: Change): Promise<boolean> {
  const log = await logOf(id);
  const target = log.at(-1 - back) ?? log[0];
  if (target === undefined && kind !== 'remark') return false;
  const { seq = 0, role = '' } = target ?? {};
  const requests: Record<Change['kind'], [method: string, path: string, body?: object]> = {
    edit: ['PUT', `/messages/${seq}`, { message: said(role) }],
    remove: ['DELETE', `/messages/${seq}`],
    rewind: ['POST', '/rewind', { to_seq: seq - 1 }],
    resend: ['POST', '/rewind', { to_seq: seq - 1, messages: [said('user')] }],
    restart: ['POST', '/rewind', { to_seq: 0 }],
    clear: ['DELETE', '?purge=true&keep_id=true'],
    vote: ['PATCH', `/messages/${seq}/metadata`, { metadata: { vote: ++names } }],
    remark: ['POST', '/messages', { message: said('user') }],
  };
  const [method, path, body] = requests[kind];
  const { status, text } = await call(`${url}/v1/contexts/${id}${path}`, method, body);
  assert.ok(status < 300, text);
  return true;
}

/** Resolves once the model has the request and the store has its question. */
async function ask(way: (typeof WAYS)[number], name: string, history: readonly Message[]) {
  const question = { role: 'user', content: `Question ${++names}` };
  const messages = [...history.map(({ role, content }) => ({ role, content })), question];
  const body = { model: 'gpt-4o', stream: way.stream, [way.member]: messages };
  const arrival = new Promise<Seen>((resolve) => model.next.push(resolve));
  const response = call(`${url}/v1/${way.kind}/${name}/${way.path}`, 'POST', body);
  const seen = await Promise.race([arrival, response.then(({ text }) => assert.fail(text))]);
  if (way.kind === 'contexts') return { id: name, seen, response };
  let id = '';
  await until('the question is stored', async () => {
    const { json: page } = await call(`${url}/v1/contexts?metadata.app=${name}`);
    for (const each of page['contexts'] as { id: string }[])
      if ((await stored(each.id)).includes(question.content)) id = each.id;
    return id !== '';
  });
  return { id, seen, response };
}

/** Each turn has the changes that are made while its model works. Returns each call's status. */
async function converse(way: (typeof WAYS)[number], turns: readonly Change[][]) {
  const name = `chat-${++names}`;
  const statuses: string[] = [];
  let log: Message[] = [];
  for (const changes of turns) {
    const { id, seen, response } = await ask(way, name, log);
    const before = await logOf(id);
    const question = before.slice(before.findLastIndex(({ role }) => role !== 'user') + 1);
    let isCleared = false;
    for (const each of changes)
      if ((await change(id, each)) && each.kind === 'clear') isCleared = true;
    const changed = await stored(id);
    const isKept = question.every(({ content }) => changed.includes(content));
    const answer = `This is answer number ${++names}, which no other conversation has.`;
    say(seen, answer);
    const { text } = await response;
    assert.deepEqual(await stored(id), isKept ? [...changed, answer] : changed);
    log = await logOf(id);
    if (isCleared) {
      // The call's record has left the context with its messages.
      assert.match(text, /"error"/);
      statuses.push('cleared');
      continue;
    }
    assert.equal(text.includes('its question was changed'), !isKept, text);

    const { calls } = await get(`${id}/costs`);
    const record = (calls as Record<string, unknown>[]).at(-1) ?? assert.fail('no record');
    const status = isKept ? 'completed' : 'stopped';
    assert.equal(record['status'], status);
    // On a slow machine, the node ends a stopped call before the model has sent its usage.
    if (record['unmeasured'] !== true) assert.equal(record['output_tokens'], 5);
    statuses.push(`${status} ${record['output_tokens']}`);
  }
  return statuses;
}

test('no stored answer follows a question that the model was not asked', async () => {
  const anyChange = fc.record({ kind: fc.constantFrom(...KINDS), back: fc.nat(2) });
  const turns = fc.array(fc.array(anyChange, { maxLength: 3 }), { minLength: 4, maxLength: 6 });
  const chats = await fc.sample(turns, { numRuns: WAYS.length * ROUNDS });
  const statuses: string[] = [];
  for (const [i, chat] of chats.entries()) {
    const way = WAYS[i % WAYS.length] ?? assert.fail();
    try {
      statuses.push(...(await converse(way, chat)));
    } catch (cause) {
      throw new Error(JSON.stringify({ way, chat }), { cause });
    }
  }
  for (const each of ['completed 5', 'stopped 5', 'cleared']) assert.ok(statuses.includes(each));
});

test('the refusal of a question does not take back its edit', async () => {
  const { id, seen, response } = await ask(WAYS[0] ?? assert.fail(), 'refused', []);
  await change(id, { kind: 'edit', back: 0 });
  const edited = await stored(id);
  json(seen, { error: { message: 'No.' } }, 400);
  await response;
  assert.deepEqual(await stored(id), edited);
});
