/**
 * Erases a context or its messages, and the same in its family: the contexts that were copied from
 * the same chat. An erasure has reached all members before it resolves, so it completes without the
 * caller and without this node. If it fails halfway, repeating the call continues it:
 *
 * A purge takes the named context first, because the purged header still has the family's root and
 * a hash of the owner. Any other erasure takes the named context last, because only its messages
 * tell what to erase.
 */
import { ApiError, nullIfUnreadable, nullOn } from '../base/errors.ts';
import { FairQueue, type ClientName } from '../base/fair-queue.ts';
import { LruCache } from '../base/lru-cache.ts';
import { slices } from '../base/time-slices.ts';
import { ALL_GROUPS } from '../catalog/index.ts';
import { plainId, STRAY_FIELD } from '../contexts/index.ts';
import type { MessageName } from '../ingest/index.ts';
import type { ContextInfo } from '../queries/index.ts';
import type { ContextService, Written } from '../service/index.ts';
import { Family, type Extent, type FamilyParts, type Member, type Members } from './members.ts';
import { addEntry, likelyCopyIn, Originals, type Entry } from './same-message.ts';
import { findStrays, linkStrays } from './strays.ts';

/** Limits on concurrent erasures of families. Each one reads all groups, as a listing does. */
const QUEUE = {
  what: 'erasures of families',
  running: 32,
  runningPerClient: 16,
  waiting: 2048,
  waitingPerClient: 1024,
};
const PAGE_MESSAGES = 256;
const SETTLED_MAX = 10_000;

interface Caller extends Extent {
  /** The error for a caller who may not erase all members. `remark` says what has happened. */
  readonly forbidden: (remark: string) => ApiError;
}

interface Progress extends Partial<Pick<Members, 'spared'>> {
  /** Nothing is left on any replica. */
  readonly complete: boolean;
}

interface MessageErasure<T> {
  /** Picks from the log the messages that the caller wants erased. */
  readonly targetsIn: (log: readonly Entry[]) => Entry[];
  /** The caller's command has `if_version`, so nothing else may change its context first. */
  readonly isConditional: boolean;
  /** Fail if the message is erased already, and a member still seems to have it. */
  readonly checksErased?: boolean;
  readonly run: (targets: readonly Entry[]) => Promise<T>;
}

interface Chat {
  readonly id: string;
  readonly info: ContextInfo;
  readonly family: Family;
}

type RewindOptions = Omit<Parameters<ContextService['rewind']>[2], 'erase'>;

const isGone = nullOn('context_not_found', 'context_purged');

/** All methods throw ApiError. */
export class FamilyEraser {
  readonly #parts: FamilyParts;
  readonly #queue = new FairQueue(QUEUE);
  /** By context: the version of its last erasure that was found complete in the whole family. */
  readonly #settled = new LruCache<number>(SETTLED_MAX);

  constructor(parts: FamilyParts) {
    this.#parts = parts;
  }

  async purge(id: string, caller: Caller): Promise<Progress> {
    const { store } = this.#parts;
    // Link the strays (strays.ts) first: the purge deletes the marks by which they are found.
    let failure: ApiError | undefined;
    if (caller.family !== false) await this.#linked(id, caller, (error) => (failure = error));
    const named = await store.purge(id);
    if (failure !== undefined) throw new ApiError(failure.code, UNSEARCHED, { outcome: 'unknown' });
    const family = new Family(this.#parts, { id, ...named }, caller);
    if (family.isAlone) return named;
    return this.#queue.run(caller.client, async () => {
      const pending = new Set<string>();
      const purge = async (member: Member): Promise<boolean> => {
        const reply = await store.purge(member.id).catch(isGone);
        if (reply?.complete === false) pending.add(member.id);
        return member.info !== null || reply?.isNew === true;
      };
      // The call that reports completion sets a fence too, because the first call may have failed
      // before it set one.
      const needsFence = named.isNew === true || named.complete;
      // Older copies may lie anywhere, which only the call that reports completion must check.
      const expiredIn = named.complete ? ALL_GROUPS : family.groups;
      const members = await family.sweep(purge, needsFence, { expiredIn });
      if (members.hasUncovered) throw caller.forbidden(PARTLY);
      const complete = named.complete && pending.size === 0 && !members.isPurging;
      return { complete, spared: members.spared };
    });
  }

  /** Empties every member. Only an active context can be emptied, so the others are purged. */
  async clear(id: string, ifVersion: number | null, caller: Caller): Promise<Progress> {
    const { store } = this.#parts;
    const chat = await this.#chatOf(id, caller);
    if (chat === null || chat.family.isAlone) return store.clear(id, ifVersion);
    const { info, family } = chat;
    // The version differs, so this is a retry or a conflict. The store tells which.
    if (ifVersion !== null && ifVersion !== info.version) {
      return progressOf(await store.clear(id, ifVersion), family);
    }
    return this.#queue.run(caller.client, async () => {
      const first = await family.members();
      if (first.hasUncovered) throw caller.forbidden(NOT_AT_ALL);
      const seen = new Set<string>();
      const clear = async (member: Member): Promise<boolean> => {
        if (seen.has(member.id)) return false;
        seen.add(member.id);
        if (member.info === null || member.info.isDeleted === true) {
          const reply = await store.purge(member.id).catch(isGone);
          return reply?.isNew === true;
        }
        const reply = await store.clear(member.id).catch(isGone);
        return reply?.complete === false && member.info.erasing !== true;
      };
      await family.sweep(clear, false, { first });
      const { complete } = await store.clear(id, ifVersion);
      await family.sweep(clear, !complete && info.erasing !== true);
      return progressOf({ complete }, family);
    });
  }

  /** Erases a message and its copies. `ifVersion` is -1 for any version. Returns the HTTP body. */
  async eraseMessage(
    id: string,
    { ifVersion, ...name }: MessageName & { readonly ifVersion: number },
    caller: Caller,
  ): Promise<{ body: string }> {
    const erase = (message: MessageName) =>
      this.#parts.store.removeMessage(id, message, { ifVersion, erase: true });
    const chat = await this.#chatOf(id, { ...caller, isOfMessages: true });
    const isConditional = ifVersion !== -1;
    if (chat === null || (isConditional && ifVersion !== chat.info.version)) return erase(name);
    const isNamed = (entry: Entry): boolean =>
      name.seq === 0
        ? entry.id === name.id && entry.removedAt === undefined
        : entry.seq === name.seq;
    return this.#eraseMessages(chat, caller, {
      targetsIn: (log) => log.filter(isNamed),
      isConditional,
      checksErased: caller.family === true,
      run: ([target]) => erase(target === undefined ? name : { seq: target.seq, id: '' }),
    });
  }

  /** A rewind that erases what it takes back. */
  async rewind(
    id: string,
    { body, ...options }: RewindOptions & { readonly body: Buffer },
    caller: Caller,
  ): Promise<Written> {
    const { store } = this.#parts;
    const run = () => store.rewind(id, body, { ...options, erase: true }, caller.client);
    const chat = await this.#chatOf(id, { ...caller, isOfMessages: true });
    const rewind = chat && (await store.checkRewind(id, body, options, caller.client));
    if (chat === null || rewind === null) return run();
    return this.#eraseMessages(chat, caller, {
      targetsIn: (log) =>
        takesUsedId(rewind, log) ? [] : log.filter(({ seq }) => seq > rewind.toSeq),
      isConditional: rewind.isConditional,
      run,
    });
  }

  /** Whether another member is being erased. `version`: that of the context's own last erasure. */
  async isErasingElsewhere(id: string, version: number, client: ClientName): Promise<boolean> {
    if (this.#settled.get(id) === version) return false;
    return this.#queue.run(client, async () => {
      const { family } = await this.#parts.store.typed.info(id, 'linearizable');
      const extent = { client, family: null, covers: () => true, isOfMessages: true };
      const isPending = isErasing(
        await new Family(this.#parts, { id, ...family }, extent).members(),
      );
      if (!isPending) this.#settled.set(id, version);
      return isPending;
    });
  }

  /**
   * Reads the context and its family. Null if the erasure concerns only this context, or if the
   * context is gone or tombstoned, so that the plain command reports the error.
   */
  async #chatOf(id: string, caller: Caller): Promise<Chat | null> {
    const info = await this.#linked(id, caller);
    if (info === null || info.isDeleted === true) return null;
    if (info.family === undefined && caller.family !== true) return null;
    return { id, info, family: new Family(this.#parts, { id, ...info.family }, caller) };
  }

  /**
   * Links the context's strays (strays.ts) to its family, and returns the context's info. If the
   * search for them fails, `onUnsearched` gets the error; without it, the error is thrown.
   */
  async #linked(
    id: string,
    caller: Caller,
    onUnsearched?: (error: ApiError) => void,
  ): Promise<ContextInfo | null> {
    const read = () => this.#parts.store.typed.info(id, 'linearizable').catch(isGone);
    const info = await read();
    if (info?.family === undefined || caller.family === false) return info;
    const hasLinked = await this.#queue.run(caller.client, async () => {
      const strays = await findStrays(this.#parts, id).catch((error: unknown) => {
        // Only a stray's own metadata leads to its family.
        const isNeeded = onUnsearched === undefined || STRAY_FIELD in info.metadata;
        if (isNeeded || !(error instanceof ApiError)) throw error;
        onUnsearched(error);
        return [];
      });
      return linkStrays(this.#parts, { id, info }, strays);
    });
    return hasLinked ? read() : info;
  }

  #eraseMessages<T>(chat: Chat, caller: Caller, erasure: MessageErasure<T>): Promise<T> {
    const { store } = this.#parts;
    const { id, family } = chat;
    return this.#queue.run(caller.client, async () => {
      const first = await family.members();
      const { others, hasUncovered } = first;
      if (hasUncovered) throw caller.forbidden(NOT_AT_ALL);
      const reading = this.#logOf(id, caller.client);
      // With family=false, an archive that is down or has lost messages must not stop an erasure.
      const log = await (caller.family === false ? reading.catch(nullIfUnreadable) : reading);
      const targets = erasure.targetsIn(log ?? []);
      if (log === null || targets.length === 0) return erasure.run(targets);

      const originals = new Originals(log, targets);
      const logs = new Map<string, readonly Entry[]>();
      for (const member of others) {
        if (member.info === null) continue;
        const own = (await this.#logOf(member.id, caller.client).catch(isGone)) ?? [];
        originals.copiesIn(own);
        logs.set(member.id, own);
      }
      if (erasure.checksErased === true) assertNoneLeft(log, targets, logs);
      // The erasure of a message that was removed before makes no new version.
      this.#settled.delete(id);
      const erase = this.#copyEraser(originals, logs, caller.client);
      await family.sweep(erase, false, { first });
      const own = originals.seqsIn(log);
      if (!erasure.isConditional) await store.eraseCopied(id, own);
      const result = await erasure.run(targets);
      if (erasure.isConditional) await store.eraseCopied(id, own);
      await family.sweep(erase, true);
      return result;
    });
  }

  /**
   * Returns the function that erases a member's copies. It judges each message once: after an
   * erasure, the messages that stay have other neighbours. `logs`: those that were read already.
   */
  #copyEraser(originals: Originals, logs: Map<string, readonly Entry[]>, client: ClientName) {
    const { store } = this.#parts;
    const judged = new Map<string, number>();
    return async ({ id, info }: Member): Promise<boolean> => {
      if (info === null) return store.cancelCopy(id);
      const lastSeq = judged.get(id) ?? 0;
      if (info.last_seq <= lastSeq) return false;
      const known = logs.get(id);
      logs.delete(id);
      const isCurrent = known?.at(-1)?.seq === info.last_seq;
      const log = isCurrent ? known : ((await this.#logOf(id, client).catch(isGone)) ?? []);
      judged.set(id, log.at(-1)?.seq ?? 0);
      const seqs = originals.seqsIn(log).filter((seq) => seq > lastSeq);
      const count = (await store.eraseCopied(id, seqs).catch(isGone)) ?? 0;
      // The member stores no copy, but its recorded requests may still have the message, as history
      // that was sent to the model.
      if (count === 0 && lastSeq === 0) await store.eraseRequests(id).catch(isGone);
      return count > 0;
    };
  }

  /** All messages, with the removed ones. */
  async #logOf(id: string, client: ClientName): Promise<Entry[]> {
    const log: Entry[] = [];
    const reading = { freshness: 'linearizable', client } as const;
    for (let fromSeq: number | null = 1; fromSeq !== null;) {
      const range = { fromSeq, limit: PAGE_MESSAGES, files: 'links', all: true } as const;
      const page = await this.#parts.store.typed.page(id, range, reading);
      for (const message of page.messages) {
        if (slices.isOver) await slices.next(client());
        addEntry(log, message);
      }
      fromSeq = page.nextSeq;
    }
    return log;
  }
}

const PARTLY = 'does not cover the whole family, so only some of its contexts are being erased';
const NOT_AT_ALL =
  'does not cover the whole family, so nothing was erased. Add family=false to erase only in this context';

const UNSEARCHED =
  'This context is being erased, but the search for its copies has failed. Repeat the call.';

/** Whether the rewind will be refused, because a new message's id is not free. */
function takesUsedId(
  { toSeq, ids }: { readonly toSeq: number; readonly ids: readonly string[] },
  log: readonly Entry[],
): boolean {
  const taken = new Set(ids);
  const stays = ({ seq, removedAt }: Entry) => seq <= toSeq && removedAt === undefined;
  return taken.size < ids.length || log.some((entry) => stays(entry) && taken.has(entry.id ?? ''));
}

/**
 * Throws ApiError conflict if a target is erased already and a member seems to have a copy. The
 * target's content is gone, so that copy cannot be identified safely.
 */
function assertNoneLeft(
  log: readonly Entry[],
  targets: readonly Entry[],
  logs: ReadonlyMap<string, readonly Entry[]>,
): void {
  for (const erased of targets.filter(({ contents }) => contents.length === 0)) {
    for (const [id, other] of logs) {
      const copy = likelyCopyIn(other, { log, erased });
      if (copy === undefined) continue;
      throw new ApiError(
        'conflict',
        `This message is erased already, so its copies cannot be recognised. Message ${copy.seq} of context ${JSON.stringify(plainId(id))} seems to be one. Nothing was applied. Read it, and erase it there.`,
      );
    }
  }
}

/** The progress of the whole family, from that of the named context. */
async function progressOf({ complete }: Progress, family: Family): Promise<Progress> {
  const members = await family.members();
  return { complete: complete && !isErasing(members), spared: members.spared };
}

function isErasing({ others, isPurging }: Members): boolean {
  return isPurging || others.some(({ info }) => info?.erasing === true);
}
