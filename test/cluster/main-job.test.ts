/** The main job on a cluster of three real nodes: store a conversation, serve its window, survive a crash. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster, until } from '../support/processes.ts';
import { assertNothingLost, createContexts, RetryingClient, Writers } from '../support/retrying.ts';
import { StreamClient, streamUrl } from '../support/stream-client.ts';

const cluster = await startCluster(3);
const urls = cluster.nodes.map(({ url }) => url);
const clientAt = (node: number) => new RetryingClient(urls, node);

test('messages appended through one node are a budgeted request at the others', async () => {
  const system = { role: 'system', content: 'Be brief.' };
  const turns = Array.from({ length: 21 }, (_, i) => ({
    role: i % 2 === 0 ? 'user' : 'assistant',
    content: `Message ${i + 1}`,
  }));
  for (const [i, message] of [system, ...turns].entries()) {
    const body = { create: true, message: { ...message, token_count: 100 } };
    const key = { 'idempotency-key': `${i}` };
    const written = await clientAt(0).send('/v1/contexts/chat/messages', 'POST', body, key);
    assert.deepEqual([written.status, written.json['seq']], [201, i + 1], written.text);
    const seen = await clientAt(1 + (i % 2)).send('/v1/contexts/chat');
    assert.equal(seen.json['last_seq'], i + 1, 'a read at another node has the write');
  }
  const path = '/v1/contexts/chat/context?budget_tokens=650';
  const { json: openai } = await clientAt(1).send(`${path}&for=openai`);
  const kept = turns.slice(-(Number(openai['used_tokens']) / 100 - 1));
  assert.ok(kept.length >= 3 && kept.length <= 5, `${kept.length} messages are kept`);
  assert.deepEqual(openai['messages'], [system, ...kept]);
  const { json: anthropic } = await clientAt(2).send(`${path}&for=anthropic`);
  assert.match(JSON.stringify(anthropic['system']), /"Be brief\."/);
  assert.deepEqual(
    JSON.stringify(anthropic['messages']).match(/Message \d+/g),
    kept.map(({ content }) => content),
  );
});

test('kill -9 of a leader loses no acknowledged write, and its stream resumes elsewhere', async (t) => {
  const [id = '', ...others] = await createContexts(cluster.node(0).url, 'load', 4);
  const leader = await cluster.leaderOf(id);
  const survivors = urls.filter((url) => url !== leader.url);
  const first = await StreamClient.open(streamUrl(leader.url, id, '?cursor=0'));
  const writers = new Writers(urls, [id, ...others], 20);
  t.after(() => writers.stop());
  const acked = writers.acked.get(id) ?? [];
  await until('streamed messages', () => first.of('message').length >= 10);

  await leader.kill('SIGKILL');
  const countAtKill = acked.length;
  await until('appends without the leader', () => acked.length >= countAtKill + 10);
  await first.end();
  const cursor = first.frames.at(-1)?.version;
  const second = await StreamClient.open(streamUrl(survivors[0] ?? '', id, `?cursor=${cursor}`));
  t.after(() => second.close());
  await writers.stop();

  assert.deepEqual([writers.totals().failures, writers.staleReads], [[], []]);
  for (const url of survivors) await assertNothingLost(writers, url);
  await until('the last message', () => second.frames.at(-1)?.version === acked.length);
  const streamed = [...first.of('message'), ...second.of('message')];
  assert.deepEqual(
    streamed.map(({ message }) => message?.parts[0]?.text),
    acked,
  );
});

// Only a process that ends by itself writes its coverage.
test('SIGTERM stops the other nodes with exit code 0', async () => {
  const running = cluster.nodes.filter((node) => node.running);
  const ends = await Promise.all(running.map((node) => node.kill('SIGTERM')));
  for (const end of ends) assert.deepEqual(end, { code: 0, signal: null });
});
