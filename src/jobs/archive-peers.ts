/** Asks the other members what their databases have, and answers their questions. */
import type { AckedGroup, NodeReport } from '../../archiver/index.ts';
import { PeerRequests, RequestKind, type PeerNetwork } from '../transport/index.ts';

/** Above the time in which a node gives up on its Postgres. */
const ANSWER_MS = 6000;
/** For a question that a node answers from memory. */
const RUNNING_MS = 1500;

export interface ArchivePeersOptions {
  readonly network: Pick<PeerNetwork, 'request' | 'handle'>;
  /** The members without this node. */
  readonly others: () => readonly string[];
  readonly acked: () => readonly AckedGroup[];
}

export class ArchivePeers {
  readonly #requests: PeerRequests<object, NodeReport>;
  readonly #ackedRequests: PeerRequests<object, { readonly groups: readonly AckedGroup[] }>;
  readonly #others: () => readonly string[];
  #report = async (): Promise<NodeReport> => {
    return { verdict: 'unreachable', position: null, state: 'starting' };
  };

  constructor({ network, others, acked }: ArchivePeersOptions) {
    this.#requests = new PeerRequests(network, RequestKind.archive, () => this.#report());
    this.#ackedRequests = new PeerRequests(network, RequestKind.archiveAcked, () => ({
      groups: acked(),
    }));
    this.#others = others;
  }

  answerWith(report: () => Promise<NodeReport>): void {
    this.#report = report;
  }

  askAcked(): Promise<readonly AckedGroup[]>[] {
    return this.#others().map(async (node) => {
      const answer = await this.#ackedRequests.send(node, {}, ANSWER_MS).catch(() => null);
      return answer?.groups ?? [];
    });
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

  /**
   * Like `ask`, but soon gives up on a frozen node. A shorter time limit for the report would also
   * hide a node that waits for its Postgres.
   */
  askRunning(): Map<string, Promise<NodeReport | null>> {
    const reports = this.ask();
    for (const [node, report] of reports) {
      const ifRunning = this.#ackedRequests.send(node, {}, RUNNING_MS).then(
        () => report,
        () => null,
      );
      reports.set(node, Promise.race([report, ifRunning]));
    }
    return reports;
  }
}
