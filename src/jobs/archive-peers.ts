/** Asks the other members what their databases have, and answers their questions. */
import type { Fault, Report } from '../../archiver/index.ts';
import { PeerRequests, RequestKind, type PeerNetwork } from '../transport/index.ts';

/** Above the time in which a node gives up on its Postgres. */
const ANSWER_MS = 6000;

/** `none`: the cluster has no archive. `starting`: this node waits for its first confirmation. */
export type ArchiveState = 'none' | 'ok' | 'starting' | 'unreachable' | 'repairing' | Fault;

export interface NodeReport extends Report {
  readonly state: ArchiveState;
  /** Why Postgres is unreachable. */
  readonly reason?: string;
}

export class ArchivePeers {
  readonly #requests: PeerRequests<object, NodeReport>;
  readonly #others: () => readonly string[];
  #report = async (): Promise<NodeReport> => {
    return { verdict: 'unreachable', position: null, state: 'starting' };
  };

  /** `others`: the members without this node. */
  constructor(network: Pick<PeerNetwork, 'request' | 'handle'>, others: () => readonly string[]) {
    this.#requests = new PeerRequests(network, RequestKind.archive, () => this.#report());
    this.#others = others;
  }

  answerWith(report: () => Promise<NodeReport>): void {
    this.#report = report;
  }

  /** By node; null for one that does not answer. */
  ask(isAsked = (_node: string) => true): Map<string, Promise<NodeReport | null>> {
    const askOne = (node: string) => this.#requests.send(node, {}, ANSWER_MS).catch(() => null);
    return new Map(
      this.#others()
        .filter(isAsked)
        .map((node) => [node, askOne(node)]),
    );
  }
}
