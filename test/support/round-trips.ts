/**
 * Counts the serial round trips between the nodes of a mesh, with a Lamport clock: a message is one
 * hop further than all messages that its sender has received.
 */
import type { TestContext } from 'node:test';
import { until, type Mesh, type MeshNode } from './mesh.ts';

/**
 * Leaves the follower alone with the group's leader, and stops Raft's clocks, so that each message
 * belongs to the operation. Returns a function that counts the round trips of one.
 */
export async function countRoundTrips(
  t: TestContext,
  mesh: Mesh,
  { follower, group }: { follower: MeshNode; group: number },
): Promise<(operation: () => Promise<unknown>) => Promise<number>> {
  const other = mesh.topology.groups[group]?.replicas.find(({ node }) => node !== follower.name);
  const leader = mesh.node(other?.node ?? '');
  await until('the leader', async () => {
    (await mesh.leader(group)).host.transferLeadership(group, other?.id ?? 0);
    await follower.router.barrier(group);
    return leader.host.isLeader(group) && follower.host.leader(group) === other?.id;
  });
  const hops = new Map<string, number>();
  // It is called just before the mesh schedules the delivery, so the count arrives first.
  const travel = (from: string, to: string): void => {
    const hop = (hops.get(from) ?? 0) + 1;
    setImmediate(() => hops.set(to, Math.max(hop, hops.get(to) ?? 0)));
  };
  for (const node of mesh.nodes.values()) t.mock.method(node.host, 'tick', () => {});
  for (const node of mesh.nodes.values())
    if (node !== follower && node !== leader) mesh.cut(node.name);
  watch(t, { from: follower, to: leader }, travel);
  watch(t, { from: leader, to: follower }, travel);

  return async (operation) => {
    await follower.router.barrier(group);
    hops.clear();
    await operation();
    return (hops.get(follower.name) ?? 0) / 2;
  };
}

/** Reports the frames and requests in one direction, and the answers to these requests. */
function watch(
  t: TestContext,
  { from, to }: Record<'from' | 'to', MeshNode>,
  travel: (from: string, to: string) => void,
): void {
  const send = from.network.send.bind(from.network);
  t.mock.method(from.network, 'send', (name: string, frame: Uint8Array) => {
    travel(from.name, name);
    return send(name, frame);
  });
  const request = from.network.request.bind(from.network);
  t.mock.method(from.network, 'request', (...given: Parameters<typeof request>) => {
    travel(from.name, given[0]);
    request(...given);
  });
  to.answering = (kind, body, reply) =>
    to.network.answer(kind, body, (answer) => {
      travel(to.name, from.name);
      reply(answer);
    });
}
