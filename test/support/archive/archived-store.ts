/** Hot, trimmed and cold conversations on a real node with an archive. */
import assert from 'node:assert/strict';
import { call, until, type NodeProcess } from '../processes.ts';

/** Messages leave the node at once. */
export const TRIMMING = {
  FASTPACA_ARCHIVER_ENABLED: 'true',
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '250',
  FASTPACA_ARCHIVE_GRACE_MS: '0',
  FASTPACA_TAIL_KEEP: '2',
  FASTPACA_COLD_AFTER_MS: '0',
};

export const IDS = ['cold', 'hot', 'trimmed'];

export async function send(node: NodeProcess, method: string, path: string, body?: object) {
  const answer = await call(`${node.url}/v1/contexts/${path}`, method, body);
  assert.ok(answer.status < 300, `${method} ${path}: ${answer.text}`);
  return answer;
}

/** Returns once the archive has the messages. */
export async function say(node: NodeProcess, id: string, ...texts: string[]): Promise<void> {
  const messages = texts.map((content) => ({ role: 'user', content }));
  const create = { policy: { strategy: 'last_n', config: { limit: 2 } } };
  await send(node, 'POST', `${id}/messages`, { create, messages });
  await untilContext(node, id, (context) => context['archived_seq'] === context['last_seq']);
}

function untilContext(
  node: NodeProcess,
  id: string,
  holds: (context: Record<string, unknown>) => boolean,
): Promise<void> {
  const isReached = async () => holds((await send(node, 'GET', id)).json);
  return until(`the archive of ${id}`, isReached, 30_000, () => node.logTail());
}

/** Writes the conversations of IDS. The node must run with TRIMMING. */
export async function fill(node: NodeProcess): Promise<void> {
  await say(node, 'cold', 'one', 'two');
  await node.restart('SIGTERM', { FASTPACA_COLD_AFTER_MS: '1000' });
  await until('a cold conversation', async () =>
    (await call(`${node.url}/metrics`)).text.includes('fastpaca_contexts_cold 1\n'),
  );
  await node.restart('SIGTERM');
  await say(node, 'hot', 'one');
  await say(node, 'trimmed', 'one', 'two', 'three', 'four', 'five', 'six');
  await untilContext(node, 'trimmed', (context) => context['trimmed_seq'] === 4);
}

/** The messages of each conversation, as the node returns them. */
export function logsOf(node: NodeProcess, ids = IDS): Promise<string[]> {
  return Promise.all(ids.map(async (id) => (await send(node, 'GET', `${id}/messages`)).text));
}
