/** The erasure of a person in one context, and the fence that ends an erasure of many. catalog/tenants.ts finds the contexts. */
import { GROUP_COUNT } from '../base/constants.ts';
import type { ClientName } from '../base/fair-queue.ts';
import { seqsOf, union, type SeqRanges } from '../base/seq-ranges.ts';
import { ERASED_AT_ONCE } from '../contexts/index.ts';
import type { AuthoredCursor, Command, Reply, Share } from '../contexts/index.ts';
import { accepted, type AuthoredAnswer } from '../queries/index.ts';
import { NO_CLIENT, type ContextReads } from '../reads/index.ts';
import { encodeForCluster, type Router } from '../replication/index.ts';

/** The request behind a write. */
export interface Requester {
  /** '': it names nobody. */
  readonly person: string;
  /** The `performance.now()` at which its first attempt arrived. */
  readonly sentAt: number;
  /** It says when an earlier attempt was sent. */
  readonly isRetry?: true;
}

export interface PersonErasure {
  readonly person: string;
  /** Spares a context that was updated at or after this time. */
  readonly updatedBefore: number | null;
  /** The `performance.now()` after which no further step begins. */
  readonly deadline: number;
}

/** `left`: the context is not hers after all, or a later call must continue. */
export type PersonErased = 'purged' | 'redacted' | 'left';

interface PeopleOptions {
  readonly reads: Pick<ContextReads, 'read'>;
  readonly router: Pick<Router, 'propose' | 'hasFormat'>;
  /** Also while disks are low. */
  readonly propose: (command: Command) => Promise<Reply>;
}

export class People {
  readonly #options: PeopleOptions;

  constructor(options: PeopleOptions) {
    this.#options = options;
  }

  /** What an erasure or an export of the person takes. `seqs`: with the share `part`. Throws ApiError. */
  async shareOf(id: string, person: string, client: ClientName = NO_CLIENT) {
    let seqs: SeqRanges = [];
    let first: { share: Share; version: number } | undefined;
    for (let from: AuthoredCursor | null = null; ;) {
      const verb = { verb: 'authored', query: { person, from } } as const;
      const { body } = await this.#options.reads.read(id, verb, 'linearizable', client);
      const page = JSON.parse(body.toString()) as AuthoredAnswer;
      first ??= page;
      seqs = union(seqs, page.seqs);
      from = page.next;
      if (from === null) return { share: first.share, version: first.version, seqs };
    }
  }

  /** Throws ApiError. */
  async erase(context: string, erasure: PersonErasure): Promise<PersonErased> {
    const { person, updatedBefore } = erasure;
    const reply = await this.#options.propose({
      type: 'purge_owned',
      context,
      person,
      updatedBefore,
    });
    const { share } = accepted(context, 'purge_owned', reply);
    if (share === 'part') return this.#eraseMessages(context, erasure);
    return share === 'whole' ? 'purged' : 'left';
  }

  /** The newest first: once a question is erased, nothing tells that its answer was hers. */
  async #eraseMessages(
    context: string,
    { person, deadline }: PersonErasure,
  ): Promise<PersonErased> {
    const { version: readVersion, seqs: ranges } = await this.shareOf(context, person);
    const left = seqsOf(ranges);
    do {
      const seqs = left.splice(-ERASED_AT_ONCE).reverse();
      const step = { context, person, seqs, readVersion, isLast: left.length === 0 };
      const reply = await this.#options.propose({ type: 'erase_author', ...step });
      if (!reply.ok && reply.code === 'erasures_pending') break;
      if (accepted(context, 'erase_author', reply).isDone) return 'redacted';
    } while (left.length > 0 && performance.now() < deadline);
    return 'left';
  }

  /** Afterwards every earlier write with these hashes is in the index, or is refused (fences.ts). Throws ApiError. */
  async fence(hashes: readonly number[]): Promise<void> {
    const inGroup = async (group: number): Promise<void> => {
      for (const isFinal of [false, true]) {
        const command = { type: 'fence', context: '', hashes, isFinal } as const;
        const encoded = encodeForCluster(this.#options.router, command);
        accepted(
          '',
          'fence',
          (await this.#options.router.propose(group, encoded, 'essential')) as Reply,
        );
      }
    };
    await Promise.all(Array.from({ length: GROUP_COUNT }, (_, group) => inGroup(group)));
  }
}
