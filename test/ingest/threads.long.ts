/** Commands made of bodies: which thread makes them, in whose turn, and that it makes no difference to the result. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { decodeCommand } from '../../src/contexts/index.ts';
import { ApiError } from '../../src/base/errors.ts';
import { Ingest, SYNC_BYTES_MAX, unpackCommand, WAITING_BYTES_PER_CLIENT_MAX, type CommandRequest, type MadeCommand } from '../../src/ingest/ingest.ts';

const REQUEST: CommandRequest = { kind: 'append', context: 'c', model: '', idempotencyKey: null, format: 1 };
const MIB = 1024 * 1024;

async function started(t: TestContext): Promise<Ingest> {
  const ingest = new Ingest({ defaultModel: 'gpt-4o', limits: { messageBytesMax: 8 * MIB, depthMax: 64 } });
  t.after(() => ingest.close());
  // The thread that makes the first command also builds the table of tokens.
  await ingest.command(body('x'), REQUEST, () => 'a');
  return ingest;
}

function body(text: string, rest = ''): Buffer {
  return Buffer.from(`{"message":{"role":"user","parts":[{"type":"text","text":"${text}"}]}${rest}}`);
}

function tokensOf({ command }: MadeCommand): number[] {
  const plain = unpackCommand(command);
  const decoded = plain === null ? null : decodeCommand(plain);
  assert.ok(decoded?.type === 'append');
  return decoded.messages.map(({ tokens }) => tokens);
}

test('small bodies become commands at once, others on a thread, with the same result', async (t) => {
  const ingest = await started(t);
  const small = body('Hello, world!', ' '.repeat(10 * 1024 - body('Hello, world!').length));
  const here = ingest.command(small, REQUEST, () => 'a');
  assert.ok(!(here instanceof Promise));
  assert.deepEqual(tokensOf(here), [4]);
  assert.deepEqual(here.roles, ['user']);
  for (const length of [10 * 1024 + 1 - body('Hello, world!').length, 100 * 1024]) {
    const there = ingest.command(body('Hello, world!', ' '.repeat(length)), { ...REQUEST, idempotencyKey: 'k' }, () => 'a');
    assert.ok(there instanceof Promise);
    assert.deepEqual(tokensOf(await there), [4]);
  }
  const other = ingest.command(small, { ...REQUEST, model: 'gpt2' }, () => 'a');
  assert.ok(other instanceof Promise, 'its table is not there yet');
  assert.deepEqual(tokensOf(await other), [4]);
  assert.ok(!(ingest.command(small, { ...REQUEST, model: 'gpt2' }, () => 'a') instanceof Promise));
});

test('a body that a thread refuses is refused in the same words', async (t) => {
  const ingest = await started(t);
  const refusals: string[] = [];
  for (const length of [0, SYNC_BYTES_MAX]) {
    const bad = body('x', `,"other":1${' '.repeat(length)}`);
    await assert.rejects(async () => ingest.command(bad, REQUEST, () => 'a'), (error) => error instanceof ApiError && refusals.push(JSON.stringify([error.status, error.toBody()])) > 0);
  }
  assert.equal(refusals[0], refusals[1]);
});

test("one client's large bodies delay neither small ones nor another client's", async (t) => {
  const ingest = await started(t);
  const done: string[] = [];
  const command = async (client: string, bytes: number): Promise<void> => {
    await ingest.command(body('中'.repeat(bytes / 3)), REQUEST, () => client);
    done.push(`${client} ${bytes}`);
  };
  const all = Array.from({ length: 6 }, () => command('greedy', MIB));
  all.push(command('modest', 20_001), command('modest', 200_001));
  await Promise.all(all);
  assert.ok(done.indexOf('modest 20001') < 2, done.join());
  assert.ok(done.indexOf('modest 200001') <= 3, done.join());
});

test('bodies waiting for a thread are bounded, and what is above is refused at once', async (t) => {
  const ingest = await started(t);
  const large = body('word '.repeat((7 * MIB) / 5));
  const count = Math.floor(WAITING_BYTES_PER_CLIENT_MAX / large.length) + 1;
  const waiting = Promise.allSettled(Array.from({ length: count }, () => ingest.command(large, REQUEST, () => 'a')));
  await assert.rejects(async () => ingest.command(large, REQUEST, () => 'a'), (error) => error instanceof ApiError && error.code === 'overloaded' && error.fields['outcome'] === 'not_applied');
  await ingest.close();
  assert.ok((await waiting).every(({ status }) => status === 'rejected'));
  await assert.rejects(async () => ingest.command(large, REQUEST, () => 'a'));
});

test('bodies that a stop interrupts are refused as not applied', async (t) => {
  const ingest = await started(t);
  const under = [1, 2, 3].map(() => assert.rejects(async () => ingest.command(body('x'.repeat(MIB)), REQUEST, () => 'a'), { code: 'raft_unavailable', fields: { outcome: 'not_applied' } }));
  await ingest.close();
  await Promise.all(under);
});
