/** Results of a command: the reply, events for subscribers, and rows to write. */
import { needsCompaction, usedTokens } from './budget.ts';
import type { Command } from './commands.ts';
import type { ContextConfig, ContextHeader, ForkedFrom } from './context-record.ts';
import type { RoleKind } from './message.ts';
import type { ModelCall } from './calls/model-calls.ts';
import type { Share } from './people/what-an-erasure-takes.ts';
import type { SeqRanges } from '../../base/seq-ranges.ts';
import type { Rows, Write } from './tables.ts';

/** Refusals without further fields. */
type RefusalCode = 'context_not_found' | 'context_exists' | 'context_tombstoned' | 'context_purged' | 'idempotency_conflict' | 'retry_erased' | 'others_messages' | 'erasures_pending' | 'invalid_command' | 'draft_not_found' | 'call_erased' | 'write_fenced' | 'context_lost';

/** Why a draft ended. `stopped`: without messages, after somebody asked for the end or withdrew its question. */
export type DraftEnd = 'finished' | 'deleted' | 'expired' | 'stopped';

/** The answer to a command. Plain JSON: it travels between nodes. */
export type Reply =
  /** Any command whose reply has no further fields may name its own type. */
  | { readonly ok: true; readonly type: Exclude<Command['type'], DetailedReply['type']> | 'retention' | 'loss' }
  | DetailedReply
  | Refusal;

type DetailedReply =
  | { readonly ok: true; readonly type: 'put'; readonly created: boolean }
  | { readonly ok: true; readonly type: 'append'; readonly firstSeq: number; readonly firstVersion: number; readonly tokens: readonly number[]; readonly replayed: boolean; /** Present where they do not all follow firstSeq. */ readonly seqs?: readonly number[]; readonly versions?: readonly number[] }
  | { readonly ok: true; readonly type: 'edit'; readonly seq: number; readonly version: number; readonly tokens: number }
  | { readonly ok: true; readonly type: 'copy'; readonly forkedFrom: ForkedFrom; /** Messages copied so far. */ readonly lastSeq: number; /** Readers see the fork. */ readonly complete: boolean }
  | { readonly ok: true; readonly type: 'compact'; readonly version: number }
  | { readonly ok: true; readonly type: 'purge_owned'; /** `whole`: it was purged. */ readonly share: Share }
  | { readonly ok: true; readonly type: 'erase_contributions' }
  | { readonly ok: true; readonly type: 'erase_author'; /** This command has removed her id. */ readonly isDone: boolean }
  | { readonly ok: true; readonly type: 'call_end'; /** The call had expired, or had given way to its retry. */ readonly wasLost: boolean }
  | { readonly ok: true; readonly type: 'purge'; /** No row is left. */ readonly complete: boolean; /** Of the purged header. */ readonly root?: string; readonly ownerHash?: number; /** This command has purged a member of a family. */ readonly isNew?: true }
  | { readonly ok: true; readonly type: 'mark' }
  | { readonly ok: true; readonly type: 'erase_copied'; /** Messages that were not erased before. */ readonly count: number }
  | { readonly ok: true; readonly type: 'restore'; /** `purging`: nothing was written; repeat the command. */ readonly status: 'copying' | 'purging' | 'restored' }
  | { readonly ok: true; readonly type: 'summarise'; /** False: the piece is out of date. */ readonly isStored: boolean }
  | { readonly ok: true; readonly type: 'expire'; readonly purged: boolean }
  | { readonly ok: true; readonly type: 'claim'; /** 0: given back. */ readonly expiresAt: number }
  | { readonly ok: true; readonly type: 'usage'; readonly calibration: number; readonly fixedTokens: number; readonly changed: boolean }
  | { readonly ok: true; readonly type: 'draft'; /** After the chunks of the command. */ readonly offset: number; readonly isStopped: boolean }
  | { readonly ok: true; readonly type: 'draft_end'; /** More rows are due to be deleted: repeat the command. */ readonly isLeft: boolean }
  | { readonly ok: true; readonly type: 'attach'; /** Number of the piece to send next. */ readonly next: number; readonly isWhole: boolean }
  | { readonly ok: true; readonly type: 'call_begin'; readonly version: number; readonly lastSeq: number; /** Of the window, as counted and as the provider would. */ readonly countedTokens: number; readonly usedTokens: number; /** The window has every current message, unchanged and within the budget. */ readonly isWindowWhole: boolean }
  | { readonly ok: true; readonly type: 'cooling'; /** Of the context now; 0 if it is hot, or the command is outdated. */ readonly image: number; readonly pagesBack: number };

export type Refusal =
  | { readonly ok: false; readonly code: RefusalCode }
  /** An unfinished fork or restore holds the id. */
  | { readonly ok: false; readonly code: 'context_not_found'; readonly isTaken: true }
  /** The context is cold: bring its pages back with `thaw`, and repeat the command. */
  | { readonly ok: false; readonly code: 'image_needed'; readonly image: number; readonly digest: string; readonly pagesBack: number }
  /** A call with this Idempotency-Key has ended. `seq`: the last message of its answer. */
  | { readonly ok: false; readonly code: 'call_answered'; readonly seq: number }
  | { readonly ok: false; readonly code: 'conflict' | 'revision_conflict'; readonly expected: number; readonly found: number }
  | { readonly ok: false; readonly code: 'invalid_keep_from_seq'; readonly firstSeq: number; readonly lastSeq: number }
  | { readonly ok: false; readonly code: 'model_mismatch'; readonly model: string }
  | { readonly ok: false; readonly code: 'claim_held'; /** Milliseconds since the epoch. */ readonly expiresAt: number }
  | { readonly ok: false; readonly code: 'message_exists'; readonly seq: number; readonly id: string }
  | { readonly ok: false; readonly code: 'message_not_found'; readonly lastSeq: number }
  /** The change needs messages that only the archive has: restore them with `restore_messages` and repeat it. */
  | { readonly ok: false; readonly code: 'rows_needed'; readonly ranges: SeqRanges; /** For `restore_messages`. */ readonly erasedVersion: number; readonly incarnation: number; /** Only a refill needs them: `restore_messages` without messages postpones it. */ readonly isOptional?: boolean; /** The archive has lost some of them. */ readonly isLost?: boolean }
  /** The write is valid: store its files with these fields of the header, and repeat it. */
  | { readonly ok: false; readonly code: 'attachment_missing'; readonly incarnation: number; readonly erasedVersion: number }
  /** The claim was used, given back, or followed by another. */
  | { readonly ok: false; readonly code: 'claim_lost'; readonly version: number }
  | { readonly ok: false; readonly code: 'draft_conflict'; readonly offset: number }
  | { readonly ok: false; readonly code: 'draft_ended'; readonly reason: DraftEnd; /** First final message; 0: none. */ readonly seq: number }
  | { readonly ok: false; readonly code: 'draft_full' | 'message_full'; readonly bytesMax: number }
  | { readonly ok: false; readonly code: 'too_many_directives'; readonly max: number }
  /** `open` 0: too many that ended within the last minute. */
  | { readonly ok: false; readonly code: 'too_many_drafts'; readonly open: number }
  /** The requested version is not among those from `from` to `version`. */
  | { readonly ok: false; readonly code: 'version_not_kept'; readonly from: number; readonly version: number };

/** A change, for streams, webhooks and metrics. */
export type ContextEvent =
  | { readonly type: 'message'; readonly context: string; readonly seq: number; readonly version: number; readonly tokens: number; readonly roleKind: RoleKind }
  | { readonly type: 'message_replaced'; readonly context: string; readonly seq: number; readonly version: number; readonly tokens: number }
  | { readonly type: 'message_removed'; readonly context: string; readonly seq: number; readonly version: number }
  /** Every message after `toSeq` was taken back. */
  | { readonly type: 'rewound'; readonly context: string; readonly toSeq: number; readonly version: number }
  | { readonly type: 'context'; readonly context: string; readonly version: number; readonly needsCompaction: boolean; readonly usedTokens: number; /** Present where this change made compaction due. */ readonly compactionTriggered?: { readonly tokenBudget: number } }
  | { readonly type: 'compaction'; readonly context: string; readonly version: number; readonly fromSeq: number; readonly toSeq: number }
  | { readonly type: 'tombstoned'; readonly context: string; readonly version: number }
  /** Removed messages are to be erased. Not for streams. */
  | { readonly type: 'erasing'; readonly context: string; readonly version: number }
  /** A draft has new chunks, has ended, or was opened by a model call: its rows tell. */
  | { readonly type: 'draft'; readonly context: string; readonly draft: string }
  /** A model call has expired, or has given way to its retry. For metrics: its own node may be dead. */
  | { readonly type: 'call_lost'; readonly context: string; readonly model: string }
  /** Somebody now waits for the erasure of an expired context. */
  | { readonly type: 'hastened'; readonly context: string }
  /** The context no longer exists: caches drop it. */
  | { readonly type: 'purged'; readonly context: string; readonly version: number };

export interface Outcome {
  readonly reply: Reply;
  readonly events: readonly ContextEvent[];
  /** All rows to write, the changed headers among them. */
  readonly writes: readonly Write[];
  /** The context's header and settings where they changed, for caches; else null. */
  readonly header: ContextHeader | null;
  readonly config: ContextConfig | null;
  /** The changed headers of a command about several contexts; absent for all others. */
  readonly headers?: ReadonlyMap<string, ContextHeader>;
  /** The model call that the command stored, for caches. */
  readonly call?: ModelCall;
  /** The change feed reports the command. */
  readonly isReported?: true;
}

/** The context that a command changes. */
export interface Target {
  readonly rows: Rows;
  readonly context: string;
  readonly header: ContextHeader;
  readonly config: ContextConfig;
  /** Time of the command; never below header.updatedAt. */
  readonly stampMs: number;
  /** Of the encoded command. */
  readonly format: number;
}

/** Announces the stored window of `header`; `wasDue`: whether compaction was due before the change. */
export function windowEvent(context: string, header: ContextHeader, config: ContextConfig, wasDue: boolean): Extract<ContextEvent, { readonly type: 'context' }> {
  const { version, window } = header;
  const due = needsCompaction(config, window.tokens, header);
  const event = { type: 'context', context, version, needsCompaction: due, usedTokens: usedTokens(window.tokens, header) } as const;
  return due && !wasDue ? { ...event, compactionTriggered: { tokenBudget: config.tokenBudget } } : event;
}

export function refuse(code: RefusalCode): Refusal {
  return { ok: false, code };
}
