/** Answers of reads as values, for callers within the server. Names are those of the API. */
import type { JsonObject } from '../base/json.ts';
import { membershipOf, type Membership, type Ownership } from '../contexts/index.ts';
import type { ContextConfig, ContextHeader, SetSettings, Strategy } from '../contexts/index.ts';
import { appOf, belongingOf, fitOf, policyOf } from './render.ts';

export interface ContextInfo extends Readonly<ReturnType<typeof belongingOf>> {
  readonly version: number;
  readonly config_revision: number;
  readonly last_seq: number;
  readonly checksum_key?: string;
  readonly erasing?: true;
  /** The context has had an erasure at some time. */
  readonly hasErased?: true;
  readonly isDeleted?: true;
  /** Present for a chat of the gateway. */
  readonly family?: Membership;
  readonly imported_seq?: number;
  readonly forked_from?: { readonly seq: number };
  readonly model?: string | null;
  readonly dialect?: string;
  readonly token_budget: number;
  /** The settings as they are stored, for planning a change. */
  readonly settings: SetSettings;
  /** Who has written in the context. */
  readonly people: Pick<Ownership, 'hasAuthors' | 'merges' | 'hadUser' | 'asker'>;
  readonly trigger_ratio?: number;
  readonly ttl_seconds?: number | null;
  readonly app?: { readonly name: string; readonly follows: readonly string[] };
  readonly fixed_tokens: number;
  /** Of the stored window. Absent if a node of 0.6.0 answers. */
  readonly windowTokens?: number;
  readonly metadata: JsonObject;
  readonly model_fit?: NonNullable<ReturnType<typeof fitOf>>;
  readonly policy: { readonly strategy: Strategy; readonly config?: JsonObject };
}

/** The fields of a context that tell its application. */
export type AppLabels = Pick<ContextInfo, 'metadata' | 'retained' | 'app'>;

/** When a context last changed, in cluster time. */
export interface ChangeTimes {
  /** The time of the last erasure of messages; 0 if there was none, or it is not known. */
  readonly erasedAt: number;
  /** The time of the newest message. */
  readonly appendedAt: number;
}

export interface OpenDraft {
  readonly draft: string;
  readonly metadata: JsonObject;
}

export interface WindowFields {
  readonly version: number;
  readonly instructions?: string | null;
  /** The system prompt as blocks of text, in Anthropic's format. */
  readonly system?: readonly JsonObject[] | null;
  readonly dialect?: string;
  /** Indexes of the messages that differ from the form in which their client sent them. */
  readonly changed?: readonly number[];
  /** The window lacks some of the conversation. */
  readonly cut?: true;
  /** A summary or a compaction stands for all that the window lacks. */
  readonly summarised?: true;
  /** A cache breakpoint at the window's end is likely to pay off (reads/cache-due.ts). */
  readonly cache_due?: true;
  /** The passages that recall has added: their text, and the seqs of their messages. */
  readonly recalled?: { readonly text?: string; readonly seqs?: readonly number[] };
  readonly segments: readonly { readonly type: 'summary' | 'live' }[];
  readonly used_tokens: number;
  readonly truncated?: boolean;
  readonly token_budget: number;
}

export function setSettingsOf(config: ContextConfig): SetSettings {
  const {
    metadataText: _text,
    model: _model,
    dialect: _dialect,
    ownership: _owner,
    ...set
  } = config;
  return set;
}

export function contextInfo(id: string, config: ContextConfig, header: ContextHeader): ContextInfo {
  const { checksumKey, forkedFrom } = header;
  const budget = config.givenBudget || config.tokenBudget;
  const fit = fitOf(config);
  const app = appOf(config);
  const { hasAuthors = false, merges = [], hadUser = false, asker = '' } = config.ownership ?? {};
  const metadata: JsonObject = JSON.parse(Buffer.from(config.metadataText).toString());
  const family = membershipOf(id, header, config, metadata);
  return {
    version: header.version,
    config_revision: header.configRevision,
    last_seq: header.lastSeq,
    model: config.model || null,
    token_budget: budget,
    settings: setSettingsOf(config),
    people: { hasAuthors, merges, hadUser, asker },
    trigger_ratio: config.triggerRatio,
    ttl_seconds: config.ttlSeconds || null,
    fixed_tokens: header.fixedTokens,
    windowTokens: Math.min(header.window.tokens, config.tokenBudget),
    metadata,
    policy: policyOf(config.policy),
    ...belongingOf(config),
    ...(config.dialect && { dialect: config.dialect }),
    ...(fit && { model_fit: fit }),
    ...(app && { app }),
    ...(checksumKey !== undefined && { checksum_key: checksumKey }),
    ...(header.erasing && { erasing: true }),
    ...(header.erasedVersion > 0 && { hasErased: true }),
    ...(header.status === 'tombstoned' && { isDeleted: true }),
    ...(family && { family }),
    ...(header.imported && { imported_seq: header.imported.seq }),
    ...(forkedFrom && { forked_from: { seq: forkedFrom.seq } }),
  };
}
