/** The erasure of a person in one context, and the fence that ends an erasure of many. catalog/bulk-eraser.ts drives both. */
import { setTimeout as sleep } from 'node:timers/promises';
import { GROUP_COUNT } from '../base/constants.ts';
import type { ClientName } from '../base/fair-queue.ts';
import { minus, seqsOf, union, type SeqRanges } from '../base/seq-ranges.ts';
import { CONTENTS_AT_ONCE, ERASED_AT_ONCE, FILES_AT_ONCE } from '../contexts/index.ts';
import type { AuthoredCursor, Command, Contributed, Reply, Share } from '../contexts/index.ts';
import { accepted, type AuthoredAnswer } from '../queries/index.ts';
import { NO_CLIENT, type ContextReads } from '../reads/index.ts';
import { encodeForCluster, type Router } from '../replication/index.ts';

const PENDING_PAUSE_MS = 500;

/** The request behind a write. */
export interface Requester {
  /** The person whom the request names; '' for nobody. */
  readonly person: string;
  /** The credential is that person's own. */
  readonly isPerson?: boolean;
  /** The `performance.now()` at which its first attempt arrived. */
  readonly sentAt: number;
  /** The request says when an earlier attempt was sent. */
  readonly isRetry?: true;
  /** Whether the client has closed its connection. */
  readonly hasLeft?: () => boolean;
}

export interface PersonErasure {
  readonly person: string;
  /** Spares a context that was updated at or after this time. */
  readonly updatedBefore: number | null;
  /** The `performance.now()` after which no further step begins. */
  readonly deadline: number;
}

/**
 * The outcome for one context. `left`: it is not the person's after all, or a later call must
 * continue.
 */
export type PersonErased = 'purged' | 'redacted' | 'left';

/** What an erasure or an export takes of a context. */
interface PersonsShare {
  readonly share: Share;
  readonly version: number;
  /** The person's messages, if the share is `part`. */
  readonly seqs: SeqRanges;
  /** The person's questions that are erased already, but still have her id. */
  readonly erased: SeqRanges;
  /** Others' messages that she has edited or voted on. */
  readonly contributed: readonly Contributed[];
  /** The messages that an export leaves out of a whole context. */
  readonly others: SeqRanges;
  readonly hasLeftovers: boolean;
  /**
   * The settings have her as the owner because she spoke first, but the context also has messages
   * without an author that are not hers. So her share is `part`.
   */
  readonly hasPosts: boolean;
}

interface PeopleOptions {
  readonly reads: Pick<ContextReads, 'read'>;
  readonly router: Pick<Router, 'propose' | 'hasFormat'>;
  /** Proposes a command even while disks are low. */
  readonly propose: (command: Command) => Promise<Reply>;
}

export class People {
  readonly #options: PeopleOptions;

  constructor(options: PeopleOptions) {
    this.#options = options;
  }

  /** Throws ApiError. */
  async shareOf(id: string, person: string, client: ClientName = NO_CLIENT): Promise<PersonsShare> {
    const pages: AuthoredAnswer[] = [];
    let from: AuthoredCursor | null = null;
    do {
      const verb = { verb: 'authored', query: { person, from } } as const;
      const { body } = await this.#options.reads.read(id, verb, 'linearizable', client);
      const page = JSON.parse(body.toString()) as AuthoredAnswer;
      pages.push(page);
      from = page.next;
    } while (from !== null);

    const all = (field: 'seqs' | 'unsure' | 'erased' | 'others'): SeqRanges =>
      pages.reduce((seqs: SeqRanges, page) => union(seqs, page[field] ?? []), []);
    const hasPosts = pages.some((page) => page.hasPosts);
    const { share: found = 'none', version = 0 } = pages[0] ?? {};
    const share = hasPosts ? 'part' : found;
    const hers = minus(all('seqs'), all('unsure'));
    const hasLeftovers = pages.some((page) => page.hasLeftovers);
    const seqs = share === 'part' ? hers : [];
    const [erased, others] = [all('erased'), all('others')];
    const contributed = pages.flatMap((page) => page.contributed ?? []);
    return { share, version, seqs, erased, contributed, others, hasLeftovers, hasPosts };
  }

  /** Throws ApiError. */
  async erase(context: string, erasure: PersonErasure): Promise<PersonErased> {
    let share = await this.#purgeOwned(context, erasure);
    if (share !== 'part') return share === 'whole' ? 'purged' : 'left';
    let read = await this.shareOf(context, erasure.person);
    const { hasPosts } = read;
    if (read.share === 'whole' || hasPosts)
      share = await this.#purgeOwned(context, erasure, { hasPosts });
    if (share === 'whole') return 'purged';
    if (share !== 'part') return 'left';
    // Repeat until no contribution is left: meanwhile, another person's vote may copy her words
    // into a new content of the message.
    while (read.share === 'part' && read.contributed.length > 0) {
      if (!(await this.#eraseContributions(context, erasure, read.contributed))) return 'left';
      read = await this.shareOf(context, erasure.person);
    }
    return read.share === 'part' ? this.#eraseMessages(context, erasure, read) : 'left';
  }

  /** Erases the person's edits and votes. Returns false if a later call must continue. */
  async #eraseContributions(
    context: string,
    { person, deadline }: PersonErasure,
    contributed: readonly Contributed[],
  ): Promise<boolean> {
    for (const step of contributed.flatMap(stepsOf)) {
      const command = { type: 'erase_contributions', context, person, ...step } as const;
      const reply = await this.#proposeWhenListable(command, deadline);
      if (mustWait(reply)) return false;
      accepted(context, 'erase_contributions', reply);
      if (performance.now() >= deadline) return false;
    }
    return true;
  }

  async #purgeOwned(
    context: string,
    { person, updatedBefore }: PersonErasure,
    read?: Pick<PersonsShare, 'hasPosts'>,
  ): Promise<Share> {
    const command = { type: 'purge_owned', context, person, updatedBefore, ...read } as const;
    return accepted(context, 'purge_owned', await this.#options.propose(command)).share;
  }

  /**
   * Erases the person's messages, newest first. An erased question loses her name, and nothing
   * would then tell that its answer was hers.
   */
  async #eraseMessages(
    context: string,
    { person, deadline }: PersonErasure,
    { version: readVersion, seqs: hers, erased, hasLeftovers }: PersonsShare,
  ): Promise<PersonErased> {
    const left = seqsOf(union(hers, erased));
    do {
      const seqs = left.splice(-ERASED_AT_ONCE).reverse();
      const step = { context, person, seqs, readVersion, isLast: left.length === 0, hasLeftovers };
      const reply = await this.#proposeWhenListable({ type: 'erase_author', ...step }, deadline);
      if (mustWait(reply)) break;
      if (accepted(context, 'erase_author', reply).isDone) return 'redacted';
    } while (left.length > 0 && performance.now() < deadline);
    return 'left';
  }

  /**
   * Proposes a command, and retries while the list of pending erasures is full. Giving up would
   * make a later call read the whole room again.
   */
  async #proposeWhenListable(command: Command, deadline: number): Promise<Reply> {
    for (;;) {
      const reply = await this.#options.propose(command);
      if (!mustWait(reply) || performance.now() + PENDING_PAUSE_MS >= deadline) return reply;
      await sleep(PENDING_PAUSE_MS);
    }
  }

  /**
   * Sets a fence in these groups. Afterwards, each earlier write with these hashes is either in the
   * index or refused (erasure-fences.ts). Throws ApiError.
   */
  async fence(
    hashes: readonly number[],
    groups: readonly number[] = Array.from({ length: GROUP_COUNT }, (_, group) => group),
  ): Promise<void> {
    const { router } = this.#options;
    const inGroup = async (group: number): Promise<void> => {
      const fence = encodeForCluster(router, { type: 'fence', context: '', hashes, isFinal: true });
      accepted('', 'fence', (await router.propose(group, fence, 'essential')) as Reply);
    };
    await Promise.all(groups.map(inGroup));
  }
}

/**
 * Splits a message's contributions into commands. The files go first, because a resumed erasure can
 * tell that they were the person's only while her contents exist.
 */
function stepsOf(message: Contributed): Contributed[] {
  const [files, numbers] = [[...message.files], [...message.numbers]];
  const steps: Contributed[] = [];
  while (numbers.length > 0) {
    const someFiles = files.splice(-FILES_AT_ONCE);
    const someNumbers = files.length > 0 ? [] : numbers.splice(-CONTENTS_AT_ONCE);
    steps.push({ ...message, files: someFiles, numbers: someNumbers });
  }
  return steps;
}

function mustWait(reply: Reply): boolean {
  return !reply.ok && reply.code === 'erasures_pending';
}
