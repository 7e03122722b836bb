/** Admission of a node with an empty disk to this cluster: a new member, or one whose disk was replaced. */
import { ApiError } from '../base/errors.ts';
import { DocumentError, MEMBER_FIELDS, asFoundingRecord, asObject, type Decoder, type FoundingRecord, type Member, type PeerNetwork } from '../transport/index.ts';
import type { Membership } from './membership.ts';
import type { PeerStatuses } from './peer-status.ts';
import { asTopology } from './topology-machine.ts';
import type { TopologyView } from './topology-view.ts';
import type { Topology } from './topology.ts';

/** Names and addresses are stored on every node. */
const TEXT_LENGTH_MAX = 256;
/** Wait for this node to see the new member in the table. The joining node retries. */
const SEEN_MS = 800;

/** The founding record with the cluster's key, and a table that has the new member. */
export interface Admission {
  readonly record: FoundingRecord;
  readonly table: Topology;
}

export const asAdmission = asObject<Admission>({ record: asFoundingRecord, table: asTopology });

export const asJoinRequest: Decoder<Member> = (value, path) => {
  const member = asObject<Member>(MEMBER_FIELDS)(value, path);
  for (const text of Object.values(member)) if (text.length > TEXT_LENGTH_MAX) throw new DocumentError(path, `fields of at most ${TEXT_LENGTH_MAX} characters`);
  return member;
};

interface AdmissionOptions {
  readonly self: string;
  readonly record: FoundingRecord;
  readonly view: TopologyView;
  readonly network: PeerNetwork;
  readonly statuses: PeerStatuses;
  readonly membership: Membership;
}

/** The caller has proved the cluster's key. Throws ApiError: conflict, or raft_unavailable for what may pass. */
export async function admitNode(member: Member, { self, record, view, network, statuses, membership }: AdmissionOptions): Promise<Admission> {
  const { name, storeId, address, zone } = member;
  const known = view.table?.nodes.find((node) => node.name === name);
  const isNew = known?.storeId !== storeId;
  if (isNew && (name === self || network.isUp(name) || [...statuses.linked().values()].some(({ up }) => up.includes(name)))) {
    throw new ApiError('conflict', `a node named '${name}' is up with another data directory; two nodes cannot have one name`);
  }
  if (isNew || known.address !== address || known.zone !== zone) {
    const refusal = await membership.propose({ type: 'join', replaces: known?.storeId ?? null, ...member });
    if (refusal === 'retired') throw new ApiError('conflict', `data directory ${storeId} was a member once and was replaced or removed; start node '${name}' with an empty one`);
    if (refusal === 'stale_epoch') throw new ApiError('raft_unavailable', `another data directory of node '${name}' joined meanwhile`);
    if (refusal !== null) throw new ApiError('raft_unavailable', `the last replicas of the removed node '${name}' are still leaving their groups`);
  }
  const deadline = performance.now() + SEEN_MS;
  while (performance.now() < deadline) {
    const { table } = view;
    if (table !== null && table.nodes.some((node) => node.name === name && node.storeId === storeId)) return { record, table };
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  throw new ApiError('raft_unavailable', 'this node does not see the new member in its topology table yet');
}
