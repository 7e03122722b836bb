/** Forks over HTTP: the copy appears at once, and survives the death of the node that copies. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { call, startCluster, until } from '../support/processes.ts';
import type { NodeProcess } from '../support/processes.ts';

const say = (text: string): object => ({ role: 'user', parts: [{ type: 'text', text }] });
const url = (node: NodeProcess, id: string): string => `${node.url}/v1/contexts/${id}`;

type Message = Record<string, unknown>;

/** All messages without their versions, which are the copy's own. */
async function log(node: NodeProcess, id: string): Promise<string[]> {
  const { text } = await call(`${url(node, id)}/messages`, 'GET', undefined, { accept: 'application/x-ndjson' });
  return text.trim().split('\n').map((line) => JSON.stringify({ ...(JSON.parse(line) as Message), version: 0 }));
}

describe('a fork on a cluster', () => {
  test('whose node dies while it copies stays hidden, and the next call completes it', async (t) => {
    const cluster = await startCluster(3, {}, t);
    const [copier, other] = [cluster.node(0), cluster.node(1)];
    await call(url(other, 'long'), 'PUT', {});
    for (let from = 0; from < 8000; from += 1000) {
      const { status } = await call(`${url(other, 'long')}/messages`, 'POST', { messages: Array.from({ length: 1000 }, (_, i) => say(`${from + i}`)) });
      assert.equal(status, 201);
    }
    const first = call(`${url(copier, 'long')}/fork`, 'POST', { id: 'copy' }).then(({ status }) => status, () => 0);
    await until('the copy to begin', async () => (await call(`${url(other, 'copy')}/messages`, 'POST', { message: say('too early') })).json['error'] === 'context_exists');
    await copier.kill('SIGKILL');
    assert.equal(await first, 0);
    await until('a leader of its group', async () => (await call(url(other, 'copy'))).status !== 503);
    assert.equal((await call(url(other, 'copy'))).status, 404);
    assert.equal((await call(`${other.url}/v1/contexts`)).text.includes('"copy"'), false);
    // The source goes on; the copy is of the moment at which it was begun.
    await until('an append', async () => (await call(`${url(other, 'long')}/messages`, 'POST', { message: say('later') })).status === 201);
    const made = await call(`${url(other, 'long')}/fork`, 'POST', { id: 'copy' });
    assert.deepEqual([made.status, made.json['last_seq']], [201, 8000]);
    assert.deepEqual(await log(other, 'copy'), (await log(other, 'long')).slice(0, 8000));
  });
});
