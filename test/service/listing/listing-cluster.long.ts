/** Listings, exports and metrics on nodes that host only some groups. */
import assert from 'node:assert/strict';
import { request } from 'node:http';
import { before, describe, test } from 'node:test';
import { call, startCluster, until } from '../../support/processes.ts';

interface Page {
  contexts: { id: string; status: string; version: number }[];
  next_cursor: string | null;
}

const cluster = await startCluster(4);

describe('four nodes, three replicas of each group', () => {
  const ids = Array.from({ length: 600 }, (_, i) => `list/${i}-é`).sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
  const path = (id: string): string => `/v1/contexts/${encodeURIComponent(id)}`;

  const page = async (node: number, query: string): Promise<Page> => {
    const { status, text } = await call(`${cluster.node(node).url}/v1/contexts?${query}`);
    assert.equal(status, 200, text);
    return JSON.parse(text);
  };

  /** One walk, each page at another node. */
  const walk = async (query: string): Promise<Page['contexts']> => {
    const seen: Page['contexts'] = [];
    let cursor: string | null = null;
    let node = 0;
    do {
      const { contexts, next_cursor }: Page = await page(node++ % 4, `${query}${cursor === null ? '' : `&cursor=${cursor}`}`);
      seen.push(...contexts);
      cursor = next_cursor;
    } while (cursor !== null);
    return seen;
  };

  before(async () => {
    await Promise.all(ids.map(async (id, i) => {
      assert.equal((await call(`${cluster.node(i % 4).url}${path(id)}`, 'PUT', {})).status, 201);
    }));
  });

  test('every node lists every context, even if each page comes from another node', async () => {
    const { json } = await call(`${cluster.node(0).url}/v1/cluster`);
    assert.ok(Array.isArray(json['nodes']) && json['nodes'].every((node: { groups: number }) => node.groups < 257), 'some groups are on other nodes only');
    assert.deepEqual((await walk('limit=70&prefix=list/')).map(({ id }) => id), ids);
    for (let node = 0; node < 4; node++) {
      const { contexts, next_cursor } = await page(node, 'limit=1000&prefix=list/');
      assert.deepEqual([contexts.map(({ id }) => id), next_cursor], [ids, null], `node ${node}`);
    }
  });

  test('a listing shows every write acknowledged before it, on any node', async () => {
    for (let i = 0; i < 40; i++) {
      const id = `fresh-${i}`;
      await call(`${cluster.node(i % 4).url}${path(id)}`, 'PUT', {});
      assert.equal((await call(`${cluster.node(i % 4).url}${path(id)}/messages`, 'POST', { message: { role: 'user', parts: [] } })).status, 201);
      const { contexts } = await page((i + 1) % 4, `prefix=${id}&limit=10`);
      assert.deepEqual(contexts.filter((context) => context.id === id).map(({ version }) => version), [1]);
    }
    await call(`${cluster.node(0).url}${path('fresh-7')}`, 'DELETE');
    assert.deepEqual((await page(3, 'prefix=fresh-&status=tombstoned')).contexts.map(({ id }) => id), ['fresh-7']);
  });

  test('an export is the log up to its start, on nodes with and without a replica', async () => {
    const id = 'export';
    await call(`${cluster.node(0).url}${path(id)}`, 'PUT', {});
    // More than sockets buffer, so that a reader who waits makes the node wait.
    const text = 'x'.repeat(8000);
    for (let batch = 0; batch < 4; batch++) {
      const messages = Array.from({ length: 500 }, (_, i) => ({ role: 'user', token_count: 1, parts: [{ type: 'text', text: `${batch * 500 + i + 1} ${text}` }] }));
      assert.equal((await call(`${cluster.node(batch).url}${path(id)}/messages`, 'POST', { messages })).status, 201);
    }
    const message = JSON.stringify({ message: { role: 'user', parts: [] } });
    for (let node = 0; node < 4; node++) {
      const url = `${cluster.node(node).url}${path(id)}/messages`;
      const [exported] = await Promise.all([call(url, 'GET', undefined, { accept: 'application/x-ndjson' }), call(url, 'POST', message)]);
      const lines = exported.text.trimEnd().split('\n').map((line): { seq: number; parts: { text?: string }[] } => JSON.parse(line));
      assert.ok(lines.length >= 2000 + node && lines.length <= 2000 + node + 1, `node ${node}: ${lines.length}`);
      lines.forEach((line, i) => assert.equal(line.seq, i + 1));
      assert.ok(lines.slice(0, 2000).every((line, i) => line.parts[0]?.text === `${i + 1} ${text}`));
    }
    const part = await call(`${cluster.node(1).url}${path(id)}/messages?from_seq=1999&to_seq=2001`, 'GET', undefined, { accept: 'application/x-ndjson' });
    assert.deepEqual(part.text.trimEnd().split('\n').map((line) => (JSON.parse(line) as { seq: number }).seq), [1999, 2000, 2001]);
    const missing = await call(`${cluster.node(1).url}${path('nobody')}/messages`, 'GET', undefined, { accept: 'application/x-ndjson' });
    assert.deepEqual([missing.status, missing.json['error']], [404, 'context_not_found']);
  });

  test('an export whose node is killed ends with a connection error', async () => {
    const url = new URL(`${cluster.node(2).url}${path('export')}/messages`);
    const outcome = await new Promise<{ complete: boolean; code: string }>((resolve, reject) => {
      const call = request(url, { headers: { accept: 'application/x-ndjson' } }, (response) => {
        // One chunk and no more: the node waits for its client, so the kill falls into the middle.
        response.once('data', () => {
          response.pause();
          void cluster.node(2).kill('SIGKILL').then(() => response.resume(), reject);
        });
        response.on('error', (error: NodeJS.ErrnoException) => resolve({ complete: response.complete, code: error.code ?? '' }));
        response.on('end', () => resolve({ complete: response.complete, code: '' }));
      });
      call.on('error', reject);
      call.end();
    });
    assert.deepEqual(outcome, { complete: false, code: 'ECONNRESET' });
    // The others go on listing without it.
    await until('all leaders to be elsewhere', async () => (await call(`${cluster.node(0).url}/v1/contexts?limit=1`)).status === 200);
    assert.equal((await page(0, 'limit=1000&prefix=list/')).contexts.length, ids.length);
  });

  test('a scrape is small, and its histograms have counted the writes', async () => {
    const url = `${cluster.node(0).url}/metrics`;
    const { text } = await call(url);
    for (const name of ['fsync', 'commit', 'append']) assert.ok(Number(new RegExp(`^fastpaca_${name}_duration_ms_count (\\d+)$`, 'm').exec(text)?.[1]) > 10, name);
    const lines = text.split('\n').length;
    // One series for each group would add 256.
    assert.ok(lines < 750, `${lines} lines`);
    assert.match(text, /^nodejs_eventloop_lag_p99_seconds /m);
  });
});
