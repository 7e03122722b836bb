/** Rolling upgrade to a version with higher wire and command formats. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { COMMAND_FORMAT } from '../../src/contexts/index.ts';
import { call, startCluster, type NodeProcess, until } from '../support/processes.ts';
import { SERVER_SOURCE } from '../support/programs.ts';
import { assertNothingLost, createContexts, Writers } from '../support/retrying.ts';

const LATER_VERSION = {
  NODE_OPTIONS: `--import=${new URL('later/register.ts', import.meta.url).href}`,
};

async function formats(node: NodeProcess): Promise<unknown> {
  return (await call(`${node.url}/v1/cluster`)).json['formats'];
}

const cluster = await startCluster(3);

describe('a later version', () => {
  test('replaces the earlier one node by node without a loss, then raises the formats and refuses it', async (t) => {
    const writers = new Writers(
      cluster.nodes.map((node) => node.url),
      await createContexts(cluster.node(0).url, 'versions', 16),
      200,
    );
    t.after(() => writers.stop());
    for (const [i, node] of cluster.nodes.entries()) {
      const before = writers.count;
      await until('appends to flow', () => writers.count > before + 50);
      assert.deepEqual(
        await formats(node),
        { disk: 1, wire: 1, command: COMMAND_FORMAT },
        'a member speaks less',
      );
      assert.deepEqual(await node.kill('SIGTERM'), { code: 0, signal: null });
      await node.startReady(LATER_VERSION, SERVER_SOURCE);
      const after = writers.count;
      await until('appends to flow through both versions', () => writers.count > after + 50);
      assert.ok(cluster.nodes.every((other) => other.running));
      if (i > 0) continue;
      await until('an answer to a request of an unknown kind', async () =>
        /"type":"later_request".*"failure":"remote_error"/.test(await node.log()),
      );
      assert.doesNotMatch(await node.log(), /malformed frame/);
    }
    for (const node of cluster.nodes) {
      await until(
        'the formats to be raised',
        async () =>
          JSON.stringify(await formats(node)) ===
          JSON.stringify({ disk: 1, wire: 2, command: COMMAND_FORMAT + 1 }),
      );
    }
    const raised = writers.count;
    await until('appends to flow in the new format', () => writers.count > raised + 100);
    const old = cluster.node(2);
    await old.kill('SIGTERM');
    old.start();
    assert.deepEqual(await old.exited(), { code: 2, signal: null });
    assert.match(
      await old.logTail(),
      /the cluster uses wire format 2, this program speaks up to 1: run the version that the other nodes run, or a later one/,
    );
    old.start(LATER_VERSION, SERVER_SOURCE);
    await cluster.ready();
    await writers.stop();
    assert.deepEqual(writers.totals().failures, []);
    assert.deepEqual(writers.staleReads, []);
    for (const { url } of cluster.nodes) await assertNothingLost(writers, url);
  });
});
