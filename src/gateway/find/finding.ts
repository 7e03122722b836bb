/** The results of the search for a call's conversation, and the steps that all URLs share in it. */
import type { JsonObject } from '../../base/json.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { ContextInfo, Ending, OpenDraft, StoredMessage } from '../../service/index.ts';
import type { Turn } from '../call.ts';
import { keyOf, type Receipt } from '../end/receipt.ts';
import type { LogEnd, WritePlan } from '../plan/log-changes.ts';
import type { StoredConversation } from './stored-conversation.ts';

/** The next one is asked for only if the one before could not be stored. */
export type Findings = AsyncGenerator<PlannedTurn | Aside | Replay, void, void>;

/** A conversation as it was read. */
export interface Found {
  readonly conversation: StoredConversation;
  /** Null: it does not exist. */
  readonly info: ContextInfo | null;
  readonly log: LogEnd;
}

export interface PlannedTurn extends Found {
  readonly kind: 'turn';
  readonly plan: WritePlan;
  /** Of the request. */
  readonly messages: readonly ItemMessage[];
  /** An open draft that gives way. */
  readonly replaces?: OpenDraft | undefined;
  /** The version when the request arrived, if it has waited since. */
  readonly arrivalVersion?: number;
  /** Replaces the context's, or that which the request names for a new one. */
  readonly metadata?: JsonObject;
  /** Of the answer that the request goes on from. */
  readonly previous?: Receipt | undefined;
  /** Absent if the store keeps the history. */
  readonly own?: {
    /** The log then has just the request's messages. */
    readonly isExact: boolean;
    /** The one whose window tells how much of the request fits. */
    readonly conversation: StoredConversation;
  };
  /** Absent unless later requests find the conversation by this answer. */
  readonly marksOf?:
    | ((answer: readonly ItemMessage[]) => Pick<Ending, 'marks'> & Pick<Receipt, 'chain'>)
    | undefined;
  /** The call can do without this conversation. */
  readonly isGuess?: boolean;
  /** Of the settings, if they were read without a barrier. */
  readonly ifRevision?: number;
}

/** A call that is billed in its conversation, and not stored. */
export interface Aside extends Pick<PlannedTurn, 'conversation' | 'info' | 'metadata' | 'isGuess'> {
  readonly kind: 'aside';
}

/** The request was answered already, and this message ends the answer. */
export interface Replay extends Pick<Found, 'conversation'> {
  readonly kind: 'replay';
  readonly last: StoredMessage;
}

/** Names a call in its draft. Equal bodies with different keys are different calls. */
export function attemptOf(call: Turn): string {
  return call.body.digest + (keyOf(call) ?? '');
}

/** Whether another call is under way. A retry takes the place of its first attempt. */
export function isBusy(drafts: readonly OpenDraft[], call: Turn): boolean {
  const isFirstAttempt = call.isRetry && drafts[0]?.metadata['request'] === attemptOf(call);
  return drafts.length > (isFirstAttempt ? 1 : 0);
}
