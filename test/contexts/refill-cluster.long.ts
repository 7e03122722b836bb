/** Refills from a real Postgres, in a cluster of three, also while Postgres is down. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { PostgresServer } from '../support/postgres.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';

const postgres = await PostgresServer.start();
const cluster = await ClusterProcesses.start(3, {
  FASTPACA_ARCHIVER_ENABLED: 'true',
  DATABASE_URL: postgres.url,
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '50',
  FASTPACA_TAIL_KEEP: '50',
});
after(() => cluster.stop().finally(() => postgres.remove()));

const urlOf = (id: string, node = 0): string => `${cluster.node(node).url}/v1/contexts/${id}`;
const SETTINGS = { token_budget: 200_000, policy: { strategy: 'last_n', config: { limit: 5000 } } };

/** Stores 1,000 messages, of which 950 are then only in the archive. */
async function trimmed(id: string): Promise<void> {
  const messages = Array.from({ length: 1000 }, (_, i) => ({
    role: i % 2 ? 'assistant' : 'user',
    content: `Message ${i + 1}`,
    token_count: 100,
  }));
  await call(`${urlOf(id)}/messages`, 'POST', { messages, create: true });
  await until('the trim', async () => (await call(urlOf(id))).json['trimmed_seq'] === 950);
}

async function seqsAfterRaise(id: string): Promise<number[]> {
  await call(urlOf(id), 'PUT', SETTINGS);
  const body = { message: { role: 'user', content: 'Go on.' }, window: true };
  const { status, text } = await call(`${urlOf(id, 1)}/messages`, 'POST', body);
  assert.equal(status, 201, text);
  return JSON.parse(text).window.messages.map(({ seq }: { seq: number }) => seq);
}

test('archived messages return with the next append, on every node', async () => {
  await trimmed('a');
  const before = (await call(`${urlOf('a')}/context`)).text;
  assert.deepEqual(
    await seqsAfterRaise('a'),
    Array.from({ length: 1001 }, (_, i) => i + 1),
  );
  for (const node of [0, 1, 2]) {
    assert.match((await call(`${urlOf('a', node)}/context?for=openai`)).text, /"Message 1"/);
    assert.equal((await call(`${urlOf('a', node)}/context?at_version=1000`)).text, before);
  }
});

test('without the archive the append succeeds, with what hot storage has', async () => {
  await trimmed('b');
  await postgres.stop('fast');
  assert.deepEqual(
    await seqsAfterRaise('b'),
    Array.from({ length: 51 }, (_, i) => i + 951),
  );
});
