/** Many large bodies without Content-Length at once, on a real node with default settings. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { call, startCluster } from '../../support/processes.ts';

const MIB = 1024 * 1024;
/** docs/install.md */
const NODE_BYTES = 2048 * MIB;

test('fifty chunked bodies of 20 MiB are all stored, within the memory of a node', async (t) => {
  const node = (await startCluster(1)).node(0);
  const url = `data:image/png;base64,${randomBytes(15 * MIB).toString('base64')}`;
  const message = { role: 'user', parts: [{ type: 'image_url', image_url: { url } }] };
  const body = new Blob([JSON.stringify({ create: true, message })]);

  const upload = async (id: string): Promise<number> => {
    const headers = { 'content-type': 'application/json', 'idempotency-key': id };
    const request = { method: 'POST', headers, body: body.stream(), duplex: 'half' } as const;
    // The connection of a refused body may close before its answer is read.
    const answer = await fetch(`${node.url}/v1/contexts/${id}/messages`, request).catch(() => null);
    await answer?.arrayBuffer();
    if (answer !== null && answer.status !== 429) return answer.status;
    await delay(1000 * Number(answer?.headers.get('retry-after') ?? 1));
    return upload(id);
  };
  const ids = Array.from({ length: 50 }, (_, i) => `upload-${i}`);
  assert.deepEqual(new Set(await Promise.all(ids.map(upload))), new Set([201]));

  for (const id of ids)
    assert.equal((await call(`${node.url}/v1/contexts/${id}`)).json['last_seq'], 1);
  const status = readFileSync(`/proc/${node.pid}/status`, 'utf8');
  const peakBytes = 1024 * Number(/^VmHWM:\s+(\d+)/m.exec(status)?.[1]);
  assert.ok(peakBytes < NODE_BYTES, `the node took ${Math.round(peakBytes / MIB)} MiB`);
  t.diagnostic(`peak: ${Math.round(peakBytes / MIB)} MiB`);
});
