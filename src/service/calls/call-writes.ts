/** The writes of a model call, as src/models asks for them. */
import type { ApiError } from '../../base/errors.ts';
import type { ClientName } from '../../base/fair-queue.ts';
import type { Right } from '../../base/rights.ts';
import type { CallRecord, TurnChanges, Usage } from '../../contexts/index.ts';
import type { PutSettings } from '../../ingest/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { Requester } from '../people.ts';

export interface CallName {
  readonly context: string;
  /** The call's id, which is also that of its draft and of its record. */
  readonly call: string;
  readonly client: ClientName;
  /**
   * The request's sender, who becomes the author of the messages. Absent for the store's own calls.
   */
  readonly from?: Requester | undefined;
}

export type CallKey = NonNullable<TurnChanges['idempotency']>;

/** The changes that a turn makes before its model is called, in this order. */
export interface TurnWrite {
  /** The version for which they were planned; 0 for a new context. */
  readonly ifVersion: number;
  /**
   * The settings' revision, set only if the plan's read may have been stale. Any refusal is then
   * `overtaken`.
   */
  readonly ifRevision?: number | undefined;
  /** The revision from which `settings` were derived, if they must not replace later ones. */
  readonly settingsRevision?: number | undefined;
  /** The version when the request arrived. */
  readonly arrivalVersion: number;
  /** The id of an open draft that this call ends and replaces. */
  readonly replaces: string | null;
  readonly key: CallKey | null;
  readonly settings: PutSettings | null;
  /** Replacements of messages by seq. A null `message` removes it. */
  readonly edits: readonly { readonly seq: number; readonly message: ItemMessage | null }[];
  readonly rewindTo: number | null;
  /** The messages after `rewindTo` become a branch, unless they are the whole log. */
  readonly keepsBranch?: boolean;
  /** A new key for the checksums in receipts, if the context has none. */
  readonly checksumKey?: string | undefined;
  /** At most MESSAGES_MAX. Further ones need another `begin` of the same call. */
  readonly messages: readonly ItemMessage[];
  /** Set if the system prompt gets no author: neither its edits, nor the first `length` messages. */
  readonly namelessPrompt?: { readonly length: number } | undefined;
  readonly copies: TurnChanges['copies'];
}

export interface Beginning extends CallName {
  /** The usage that is recorded if the call never ends. */
  readonly report: Usage;
  /** Digest of the request, by which a retry finds its first attempt. */
  readonly request: string;
  /** A keyed digest of the request's person, whose retry alone may replace the call. */
  readonly caller?: string;
  readonly rights: readonly Right[];
  /** Settings for a context that does not exist. */
  readonly create: PutSettings | null;
  /** The context's model once these changes are made. It selects the tokenizer. */
  readonly model: string;
  /** Null: a call aside, which stores no message and waits for no other call. */
  readonly turn: TurnWrite | null;
  /** The store has chosen the context's id for this call. */
  readonly hasOwnId?: boolean;
}

export interface Begun {
  readonly kind: 'begun';
  readonly version: number;
  readonly lastSeq: number;
  /** The window's tokens: by the store's count, and as the provider would count them. */
  readonly countedTokens: number;
  readonly usedTokens: number;
  /** Whether the window has all messages as they came. */
  readonly isWindowWhole: boolean;
}

export type BeginOutcome =
  | Begun
  /** The context has changed since the plan, or another draft is open. */
  | { readonly kind: 'overtaken' }
  /** An earlier call with the key was answered. `seq`: the last message of that answer. */
  | { readonly kind: 'answered'; readonly seq: number; readonly error: ApiError };

/**
 * Chunks for a draft: JSON texts, separated by line breaks. Without any, the write renews the call.
 */
export interface ChunkWrite {
  readonly offset: number;
  readonly lines: Buffer;
}

export interface Ending extends CallName {
  /** The call's usage; null if the model was not called. */
  readonly report: Usage | null;
  /** The last chunks; empty if the draft has no readers. */
  readonly chunks: readonly ChunkWrite[];
  readonly model: string;
  /** The answer's messages; empty if there is none to store. */
  readonly messages: readonly ItemMessage[];
  /** At most 3 digests by which `Marks.find` finds the answer. Stored only with `messages`. */
  readonly marks: readonly string[];
  /** The call's record. Its request is stored only together with `messages`. */
  readonly record?: CallRecord | undefined;
  /** The Idempotency-Key to remember. Set only with a whole answer. */
  readonly key: CallKey | null;
  readonly takeBack: TakeBack | null;
}

/** Undoes the beginning of a call. */
interface TakeBack {
  /** The seqs of the question, both included. A regeneration has none: `toSeq` is then smaller. */
  readonly fromSeq: number;
  readonly toSeq: number;
  /** The messages to put back. */
  readonly displaced?: readonly Displaced[];
}

/** A message that a call has removed, and stores again if it fails. */
export interface Displaced {
  readonly seq: number;
  readonly message: ItemMessage;
}
