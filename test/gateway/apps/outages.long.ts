/** `if_store_fails` on real nodes: beside a frozen one, without a quorum, and on a full disk. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { inspect } from 'node:util';
import { bearer, keyOf, keysJson, OPERATOR } from '../../access/setup.ts';
import { run } from '../../cli/setup.ts';
import { newDirectory } from '../../storage/stores.ts';
import { delta, endChat, refuse, say, startModel, type Seen } from '../../support/model/index.ts';
import {
  call,
  ClusterProcesses,
  startCluster,
  until,
  type NodeProcess,
} from '../../support/processes.ts';
import { SmallDisk } from '../../support/machine/small-disk.ts';
import { textsOf, tooLong } from '../calls/setup.ts';

const APIS = { 'chat/completions': 'messages', responses: 'input', 'v1/messages': 'messages' };
const model = await startModel();
const files = newDirectory();
const env = {
  FASTPACA_UPSTREAM_URL: model.url,
  FASTPACA_API_KEY: OPERATOR,
  FASTPACA_APPS_FILE: join(files, 'apps.json'),
  FASTPACA_KEYS_FILE: join(files, 'keys.json'),
};
await writeFile(
  env.FASTPACA_APPS_FILE,
  '{"*": {"if_store_fails": "answer"}, "bank": {"if_store_fails": "fail"}}',
);
await writeFile(env.FASTPACA_KEYS_FILE, keysJson({ reader: { rights: ['read'] } }));

const api = ({ url }: NodeProcess, path: string, method = 'GET', body?: object) =>
  call(`${url}/v1/${path}`, method, body, bearer(OPERATOR));
const messagesOf = (texts: readonly string[]) =>
  texts.map((content, i) => ({ role: i % 2 === 0 ? 'user' : 'assistant', content }));
const answerTo = (question = '') => `This is a long and unmistakable answer to "${question}"`;

function ask(node: NodeProcess, app: string, texts: readonly string[], more = {}) {
  return api(node, `apps/${app}/chat/completions`, 'POST', {
    model: 'gpt-4o',
    messages: messagesOf(texts),
    ...more,
  });
}

/** The model waits for the store, so that a slow machine is not taken for an outage. */
async function goOn(
  node: NodeProcess,
  history: string[],
  question: string,
  { isStoreUp = true } = {},
) {
  const untilStored = (text: string) =>
    until(
      `"${text}" is stored`,
      async () => !isStoreUp || (await stored(node, 'chat')).flat().includes(text),
    );
  model.next.push((seen) => untilStored(question).then(() => say(seen, answerTo(question))));
  const { status, text } = await ask(node, 'chat', [...history, question]);
  assert.equal(status, 200, text);
  await untilStored(answerTo(question));
  history.push(question, answerTo(question));
}

/** Twelve calls. Those with a key ask the store before the model. */
async function askInEachWay({ url }: NodeProcess): Promise<void> {
  const calls = Object.entries(APIS).flatMap(([path, member]) =>
    [false, true].flatMap((stream) =>
      [{}, { 'idempotency-key': `${path}-${stream}` }].map((headers) => {
        const body = { model: 'gpt-4o', stream, [member]: messagesOf(['Where is my order?']) };
        return call(`${url}/v1/apps/shop/${path}`, 'POST', body, {
          ...bearer(OPERATOR),
          ...headers,
        });
      }),
    ),
  );
  for (const { status, text } of await Promise.all(calls)) {
    assert.equal(status, 200, text);
    assert.match(text, /"A\d+"/);
    assert.doesNotMatch(text, /"error":\s*\{/);
  }
}

/** Returns the refusal's text. */
async function assertRefusedUnpaid(node: NodeProcess): Promise<string> {
  const question = 'What is my balance?';
  const { status, text } = await ask(node, 'bank', [question]);
  assert.equal(status, 503, text);
  assert.ok(!model.seen.some((seen) => seen.text.includes(question)), 'the model was called');
  return text;
}

async function metric({ url }: NodeProcess, name: string): Promise<number> {
  const { text } = await call(`${url}/metrics`, 'GET', undefined, bearer(OPERATOR));
  return Number(new RegExp(`^fastpaca_${name} (.*)`, 'm').exec(text)?.[1]);
}

/** Each call has 20 tokens of input. */
async function untilBilled(node: NodeProcess, app: string, calls: number): Promise<void> {
  const read = async () => {
    const { json } = await api(node, `costs?metadata.app=${app}`);
    const sums = [json['total'], json['without_context']] as (
      | { calls: number; input_tokens: number }
      | undefined
    )[];
    const sum = (name: 'calls' | 'input_tokens') =>
      sums.reduce((all, each) => all + (each?.[name] ?? 0), 0);
    return `${sum('calls')} calls, ${sum('input_tokens')} tokens`;
  };
  const due = `${calls} calls, ${20 * calls} tokens`;
  await until(`${app} has ${due}`, async () => (await read()) === due, undefined, read);
}

/** Repeats the request while groups elect their leaders. */
async function served(node: NodeProcess, path: string, method = 'GET') {
  let body: Record<string, unknown> = {};
  await until(`${path} is served`, async () => {
    const { status, json } = await api(node, path, method);
    body = json;
    return status !== 503;
  });
  return body;
}

async function stored(node: NodeProcess, app: string): Promise<string[][]> {
  const contexts = (await served(node, `contexts?metadata.app=${app}`))['contexts'] as {
    id: string;
  }[];
  const windows = await Promise.all(
    contexts.map(({ id }) => served(node, `contexts/${id}/context?for=openai`)),
  );
  return windows.map((json) => textsOf(json['messages']));
}

/** Returns the function that lets the model end its stream. */
async function beginStream(node: NodeProcess, app: string) {
  const asked = new Promise<Seen>((resolve) => model.next.push(resolve));
  const answer = ask(node, app, ['Tell me a story.'], { stream: true });
  const seen = await asked;
  await until('its question is stored', async () => (await stored(node, app)).length === 1);
  // Not earlier: the first token may start the bounded wait for the store.
  delta(seen, { role: 'assistant', content: 'Once' });
  return async (): Promise<string> => {
    endChat(seen);
    return (await answer).text;
  };
}

test('without a quorum chats go on, and afterwards the store has their bills and histories', async (t) => {
  const cluster = await startCluster(3, env, t);
  const [node, others] = [cluster.node(0), cluster.nodes.slice(1)];
  await t.test('a frozen node fails no call at any URL', async () => {
    process.kill(cluster.node(2).pid, 'SIGSTOP');
    const body = { model: 'gpt-4o', messages: messagesOf(['Where is my order?']) };
    const askAt = (base: string, headers = {}) =>
      call(`${node.url}/v1/${base}/chat/completions`, 'POST', body, {
        ...bearer(OPERATOR),
        ...headers,
      });
    const calls = Array.from({ length: 12 }, (_, i) => [
      askAt('apps/bank'),
      askAt(`contexts/turn-${i}`),
      askAt(`contexts/title-${i}`, { 'fastpaca-task': 'title' }),
    ]).flat();
    for (const { status, text } of await Promise.all(calls)) assert.equal(status, 200, text);
    assert.equal(model.seen.length, calls.length);
    const { json: bill } = await api(node, 'costs');
    assert.partialDeepStrictEqual(bill, { total: { calls: calls.length } });
  });

  const history: string[] = [];
  await goOn(node, history, 'before');
  const endStream = await beginStream(node, 'stream');
  const notStored = await metric(node, 'calls_not_stored_total');
  await Promise.all(others.map((other) => other.kill('SIGKILL')));

  await askInEachWay(node);
  assert.match(await endStream(), /Once.*\[DONE\]\n\n$/s);
  await goOn(node, history, 'during', { isStoreUp: false });
  assert.equal(await metric(node, 'calls_not_stored_total'), notStored + 14);

  model.next.push((seen) => refuse(seen, tooLong(100, 200)));
  const long = Array.from({ length: 41 }, (_, i) => `Message ${i}`);
  assert.equal(
    (await ask(node, 'long', long, { model: 'other' })).headers.get('fastpaca-cut'),
    'true',
  );
  assert.equal(textsOf(model.seen.at(-1)?.body['messages']).at(-1), 'Message 40');

  const [, ...refused] = await Promise.all([
    assertRefusedUnpaid(node),
    api(node, 'contexts/c/chat/completions', 'POST', { messages: messagesOf(['Hello']) }),
    call(`${node.url}/v1/apps/shop/chat/completions`, 'POST', {}, bearer(keyOf('reader'))),
  ]);
  assert.deepEqual(
    refused.map(({ status }) => status),
    [503, 403],
  );

  for (const other of others) other.start();
  await cluster.ready();
  await untilBilled(node, 'shop', 12);
  await untilBilled(node, 'stream', 1);
  await untilBilled(node, 'chat', 2);
  await goOn(node, history, 'after');
  assert.deepEqual(await stored(node, 'chat'), [history]);

  await t.test('a node that was cut off stores nothing that was erased meanwhile', async () => {
    const [endErased, endExpired] = [
      await beginStream(node, 'erased'),
      await beginStream(node, 'expired'),
    ];
    const other = cluster.node(1);
    process.kill(node.pid, 'SIGSTOP');
    try {
      const isLost = async () =>
        (await api(other, 'costs?metadata.app=expired')).text.includes('"calls":1');
      await until('the call has expired', isLost);
      await served(other, 'contexts?metadata.app=erased&purge=true', 'DELETE');
      assert.deepEqual(await stored(other, 'erased'), []);
    } finally {
      process.kill(node.pid, 'SIGCONT');
    }
    await endErased();
    assert.match(await endExpired(), /\[DONE\]\n\n$/);
    await untilBilled(other, 'expired', 1);
    assert.deepEqual(await stored(other, 'erased'), []);
  });
});

for (const limits of [['SOFT'], ['SOFT', 'HARD']]) {
  test(`below the ${limits.at(-1)} limit of the disk calls are answered, and billed despite a crash`, async (t) => {
    const cluster = await ClusterProcesses.create(1, env);
    t.after(() => cluster.stop());
    const node = cluster.node(0);
    const isFull = limits.includes('HARD');
    if (isFull) {
      await node.startReady();
      await node.kill('SIGTERM');
    }
    node.start(
      Object.fromEntries(
        limits.map((limit, i) => [`FASTPACA_DISK_${limit}_FREE_BYTES`, `${2 ** (41 - i)}`]),
      ),
    );
    const state = isFull ? '"read_only"' : '"ready"';
    await until(state, async () => (await node.readiness()).text.includes(state));
    await askInEachWay(node);
    assert.equal(await metric(node, 'calls_not_stored_total'), 12);
    const refusal = await assertRefusedUnpaid(node);
    if (!isFull) assert.match(refusal, /read_only/);
    const doctor = await run(['doctor'], { FASTPACA_URL: node.url, FASTPACA_API_KEY: OPERATOR });
    assert.match(doctor.out, /^The disk of \S+ is (low|full)/);
    assert.equal(doctor.code, 1);
    await node.restart('SIGKILL');
    await untilBilled(node, 'shop', 12);
    assert.deepEqual(await stored(node, 'shop'), []);
  });
}

/** A node whose disk has filled up during a streamed answer. */
async function haltWithinStream(t: TestContext, settings: Record<string, string>) {
  const cluster = await ClusterProcesses.create(1, {
    ...env,
    ...settings,
    FASTPACA_DISK_SOFT_FREE_BYTES: String(2 ** 25),
    FASTPACA_DISK_HARD_FREE_BYTES: String(2 ** 24),
    FASTPACA_BALLAST_BYTES: '0',
  });
  const node = cluster.node(0);
  const disk = await SmallDisk.mount(node.dir, 64);
  t.after(async () => {
    if (node.running) await node.kill('SIGKILL');
    await disk.unmount();
    await cluster.stop();
  });
  await node.startReady();
  const endEarly = await beginStream(node, 'early');
  await disk.fill(2 ** 23);
  await until('it halts', async () => (await node.readiness()).text.includes('read_only'));
  return { node, disk, endEarly };
}

test('the restart after a full disk refuses no call, and waits for none', async (t) => {
  const trail = join(files, 'audit.jsonl');
  const { node, disk, endEarly } = await haltWithinStream(t, { FASTPACA_AUDIT: trail });
  const asked = new Promise<Seen>((resolve) => model.next.push(resolve));
  const late = ask(node, 'late', ['Hello'], { stream: true });
  const seen = await asked;

  await disk.free();
  const statuses: Promise<number | string>[] = [];
  const timer = setInterval(() => {
    statuses.push(ask(node, 'shop', [`Q${statuses.length}`]).then(({ status }) => status, inspect));
  }, 50);
  t.after(() => clearInterval(timer));
  await until('it is back', async () => (await node.readiness()).status === 200);
  clearInterval(timer);
  assert.deepEqual(new Set(await Promise.all(statuses)), new Set([200]));

  say(seen, 'Once');
  for (const text of [await endEarly(), (await late).text])
    assert.match(text, /Once.*\[DONE\]\n\n$/s);
  await untilBilled(node, 'early', 1);
  await untilBilled(node, 'late', 1);
  await untilBilled(node, 'shop', statuses.length);
  await node.kill('SIGTERM');
  assert.doesNotMatch(await node.log(), /audit_failed|fatal error/);
  const lines = (await readFile(trail, 'utf8')).trim().split('\n');
  for (const [i, line] of lines.entries()) assert.equal(JSON.parse(line).n, i + 1);
});

test('a stop during that restart closes the port, and lets answers end', async (t) => {
  const { node, disk, endEarly } = await haltWithinStream(t, { FASTPACA_LOG_LEVEL: 'info' });
  await disk.free();
  await until('it restarts', async () => (await node.log()).includes('disk_freed'));
  const exit = node.kill('SIGTERM');
  const outcome = () => call(`${node.url}/health/live`).then(() => 'answered', inspect);
  await until('the port is closed', async () => (await outcome()).includes('ECONNREFUSED'));
  assert.match(await endEarly(), /Once.*\[DONE\]\n\n$/s);
  assert.equal((await exit).code, 0);
});

test('a stop gives up a restart that does not end', async (t) => {
  const prices = join(files, 'prices.json');
  await writeFile(prices, '{}');
  const settings = { FASTPACA_LOG_LEVEL: 'info', FASTPACA_PRICES_FILE: prices };
  const { node, disk, endEarly } = await haltWithinStream(t, settings);
  // The next start waits for a writer of this pipe.
  await rm(prices);
  execFileSync('mkfifo', [prices]);
  await disk.free();
  await until('it restarts', async () => (await node.log()).includes('disk_freed'));
  const exit = node.kill('SIGTERM');
  assert.match(await endEarly(), /Once.*\[DONE\]\n\n$/s);
  await until('it has stopped', async () => (await node.log()).includes('"type":"stopped"'));
  // The process ends only after the read.
  await writeFile(prices, '{}', { flag: 'r+' });
  assert.equal((await exit).code, 0);
});

test('a node that has not found its cluster yet answers too', async (t) => {
  const cluster = await ClusterProcesses.create(3, env);
  t.after(() => cluster.stop());
  const node = cluster.node(0);
  node.start();
  await until('it listens', async () => (await node.readiness()).status === 503);
  await askInEachWay(node);
  assert.equal((await ask(node, 'shop', ['Hello', answerTo('Hello'), 'And then?'])).status, 200);
  assert.equal(await metric(node, 'calls_unbilled'), 13);
});
