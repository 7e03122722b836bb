/** Writers and subscribers of the packed client notice nothing while each node of three is restarted, and then killed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { ClusterProcesses, until } from '../../support/processes.ts';
import { importClient, packClient } from '../package.ts';

const CONTEXTS = Number(process.env['ROLLING_CONTEXTS'] ?? 10);
const SUBSCRIBERS = 4 * CONTEXTS;
const APPENDS = 80 * CONTEXTS;

test('nothing is lost, repeated or refused', async (t) => {
  const [app, cluster] = await Promise.all([packClient(), ClusterProcesses.start(3)]);
  t.after(() => cluster.stop());
  const { createClient } = await importClient(app);
  const baseUrl = cluster.nodes.map(({ url }) => url);
  const ids = Array.from({ length: CONTEXTS }, (_, i) => `rolling-${i}`);
  const sent = ids.map((): string[] => []);
  const seen: string[][] = Array.from({ length: SUBSCRIBERS }, () => []);
  let isOver = false;
  /** Each signal meets writers at full speed. While a node starts, they leave it the CPU. */
  let isStarting = false;

  await Promise.all(ids.map((id) => createClient({ baseUrl }).context(id).update({})));
  const writing = ids.map(async (id, i) => {
    const chat = createClient({ baseUrl }).context(id);
    while (!isOver) {
      const content = `m${sent[i]?.length}`;
      await chat.append({ role: 'user', content });
      sent[i]?.push(content);
      if (isStarting) await sleep(200);
    }
  });
  const reading = seen.map(async (texts, i) => {
    for await (const frame of createClient({ baseUrl }).context(ids[i % CONTEXTS] ?? '').stream({ cursor: 0 })) {
      if (frame.type === 'message') texts.push(String(frame.message.parts[0]?.['text']));
    }
  });
  const appends = (): number => sent.reduce((sum, texts) => sum + texts.length, 0);
  for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
    for (const node of cluster.nodes) {
      const before = appends();
      await until('appends between two restarts', () => appends() > before + APPENDS / 6, 600_000);
      await node.kill(signal);
      isStarting = true;
      await node.startReady();
      isStarting = false;
    }
  }
  isOver = true;
  await Promise.all(writing);
  const client = createClient({ baseUrl });
  for (const id of ids) await client.deleteContext(id);
  await Promise.all(reading);
  t.diagnostic(`${appends()} appends, ${seen.flat().length} messages delivered`);
  for (const [i, texts] of seen.entries()) assert.deepEqual(texts, sent[i % CONTEXTS]);
  for (const [i, id] of ids.entries()) assert.equal((await client.context(id).info()).message_count, sent[i]?.length);
});
