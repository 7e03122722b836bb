/**
 * Results of the search for a call's conversation, by its name (named.ts) or its history
 * (in-app.ts). begin/begin.ts carries them out. A turn is a call whose messages are stored.
 */
import { stringFrom, type JsonObject } from '../../base/json.ts';
import { mayRetry } from '../../messages/turns.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type {
  Beginning,
  ContextInfo,
  Ending,
  OpenDraft,
  StoredMessage,
} from '../../service/index.ts';
import type { Turn } from '../call.ts';
import { keyOf, type Choices, type Receipt } from '../end/receipt.ts';
import type { WritePlan } from '../plan/log-changes.ts';
import type { ReadLog } from './log-reader.ts';
import { markOf } from '../plan/retries.ts';
import type { Answer } from '../protocols/protocol.ts';
import type { LogDigester } from './log-digest.ts';
import type { StoredConversation } from './stored-conversation.ts';

/**
 * The results of a search, in order of preference. The consumer asks for the next finding only if
 * the previous one could not be stored.
 */
export type Findings = AsyncGenerator<PlannedTurn | Aside | Replay, void, void>;

/** A conversation as it was read. */
export interface Found {
  readonly conversation: StoredConversation;
  /** Null if the context does not exist yet. */
  readonly info: ContextInfo | null;
  readonly log: ReadLog;
}

export interface PlannedTurn extends Found {
  readonly kind: 'turn';
  readonly plan: WritePlan;
  /** All messages of the request. */
  readonly messages: readonly ItemMessage[];
  /** The draft of this call's first attempt, which the retry replaces. */
  readonly replaces?: OpenDraft | undefined;
  /** The context's version when the request arrived. It may have waited since. */
  readonly arrivalVersion?: number;
  /** Metadata that replaces the context's, or the default of a new context. */
  readonly metadata?: JsonObject;
  /** The receipt of the answer that the request continues. */
  readonly previous?: Receipt | undefined;
  /** Set if the model gets the request's own history, and not the context's window. */
  readonly own?: {
    /** True if the log has exactly the request's messages once the plan is applied. */
    readonly isExact: boolean;
    /** The conversation whose window decides which messages stay if the request is cut. */
    readonly conversation: StoredConversation;
  };
  /** See Receipt. */
  readonly withholds?: true | undefined;
  /** Computes the index keys of the model's answer. Absent if the call names its conversation. */
  readonly fingerprintsOf?: ((answer: Answer) => AnswerKeys) | undefined;
  /**
   * Computes the digest that lets the next request skip reading the log (log-digest.ts). Absent if
   * this turn does not qualify for a digest.
   */
  readonly logDigestOf?: LogDigester | undefined;
  /** The conversation was matched, not named. If it is gone, the search continues. */
  readonly isGuess?: boolean;
  /**
   * Set if the plan is based on a stale read: the revision of the settings that was read. The write
   * is refused if the revision has changed.
   */
  readonly ifRevision?: number;
}

interface AnswerKeys extends Pick<Ending, 'marks'>, Pick<Receipt, 'chain'> {
  /**
   * Digests of the request's history and system prompt. They are stored only if the answer has
   * several choices (taken-choice.ts).
   */
  readonly asked?: Pick<Choices, 'history' | 'prompt'>;
}

/** A side request, such as for a title: billed to the conversation, but not stored in its log. */
export interface Aside extends Pick<PlannedTurn, 'conversation' | 'info' | 'metadata' | 'isGuess'> {
  readonly kind: 'aside';
}

/** A retry of a request that was answered already. `last` ends the stored answer. */
export interface Replay extends Pick<Found, 'conversation'> {
  readonly kind: 'replay';
  readonly last: StoredMessage;
}

/**
 * The fields that are stored in a call's draft, so that a retry can recognise its own first
 * attempt. Equal bodies with different Idempotency-Keys are different calls. The caller is stored
 * as an HMAC under the context's `checksum_key`, which any erasure deletes.
 */
export function attemptOf(call: Turn, checksumKey = ''): Pick<Beginning, 'request' | 'caller'> {
  const { person } = call.from;
  const request = call.body.digest + (keyOf(call) ?? '');
  return person === '' ? { request } : { request, caller: markOf(person, checksumKey) };
}

/** Whether another call is writing an answer. A retry's own first attempt does not count. */
export function isBusy(
  drafts: readonly OpenDraft[],
  call: Turn,
  info: ContextInfo | null,
): boolean {
  const [first, second] = drafts;
  if (first === undefined) return false;
  if (second !== undefined || !call.isRetry) return true;
  const { request, caller = '' } = attemptOf(call, info?.checksum_key);
  if (first.metadata['request'] !== request) return true;
  return !mayRetry(caller, stringFrom(first.metadata['caller'] ?? ''));
}
