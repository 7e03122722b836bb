/**
 * Spares a call at a context's URL the reading of a long log. If a request had the whole log, the
 * receipt of its answer gets a digest of that history (fingerprints.ts) and of the context's version.
 * The next request computes the digest from its own history and the present version.
 *
 * Every edit, removal and rewind makes a version, so equal digests mean that the log is the
 * request's beginning. Otherwise the call compares the messages, and its answer gets a new digest.
 * The digest is keyed by `checksum_key`, which any erasure deletes.
 */
import type { ContextInfo } from '../../service/index.ts';
import { hmac } from '../end/hmac.ts';
import { receiptOf, type Receipt } from '../end/receipt.ts';
import type { Recording } from '../end/sent-checksums.ts';
import type { RunningCall } from '../parts.ts';
import { itemKeysOf } from '../plan/history.ts';
import { namedId } from '../plan/item-references.ts';
import type { LogEnd, LogMatch, WritePlan } from '../plan/log-changes.ts';
import { bareAudioId } from '../plan/spoken-answers.ts';
import type { Answer } from '../protocols/protocol.ts';
import type { SentMessage } from '../protocols/spelling.ts';
import { HistoryHasher } from './fingerprints.ts';

/** A shorter log is cheap to read. */
const MESSAGES_MIN = 64;
const DIGEST_CHARS = 16;

/** Call it once. `turn.version`: after the question was stored. */
export type LogDigester = (
  answer: Answer,
  turn: { readonly version: number; readonly recording: Recording },
) => Receipt['log'];

interface LogState {
  readonly chain: string;
  readonly version: number;
  readonly length: number;
}

/** Keeps no messages, because it lives while the model answers. */
export class LogDigests {
  readonly #context: string;
  readonly #hasher: HistoryHasher;

  /** Null if the request must be compared with the log's messages. */
  static of(
    { parts, call }: RunningCall,
    context: string,
    messages: readonly SentMessage[],
  ): LogDigests | null {
    if (messages.length < MESSAGES_MIN) return null;
    if (call.mode === 'new' || call.previous !== null) return null;
    // Only the log has the content of these.
    if (messages.some((message) => namedId(message) ?? bareAudioId(message))) return null;
    const lookup = {
      cache: parts.checkpoints,
      api: call.protocol.path,
      prefixes: call.body.prefixes,
    };
    return new LogDigests(context, new HistoryHasher(`context ${context}`, messages, lookup));
  }

  private constructor(context: string, hasher: HistoryHasher) {
    this.#context = context;
    this.#hasher = hasher;
  }

  /** Null unless the request is the whole log and a new question. */
  match({ version, checksum_key: key }: ContextInfo, log: LogEnd): LogMatch | null {
    const [newest] = this.#hasher.answers;
    const stored = receiptOf(log.messages.at(-1))?.log;
    if (!stored || key === undefined) return null;
    if (newest === undefined || this.#hasher.question === undefined) return null;
    const digest = this.#digest(key, { chain: newest.chain, version, length: stored.length });
    return digest === stored.digest ? { end: newest.end, logLength: stored.length } : null;
  }

  /** Undefined if the plan leaves a log that differs from the request. */
  digester(info: ContextInfo | null, plan: WritePlan): LogDigester | undefined {
    const { logLength } = plan;
    if (logLength === undefined) return undefined;
    const changes = plan.edits.length + Number(plan.rewindTo !== null) + plan.messages.length;
    const plannedVersion = (info?.version ?? 0) + changes;
    return ({ messages, choices }, { version, recording }) => {
      const [key] = recording.keys;
      // The reply to a repeated command counts what others have changed since.
      if (key === undefined || version !== plannedVersion) return undefined;
      // The hash shows neither other choices, nor reasoning that ends an answer.
      if (choices !== undefined || itemKeysOf(messages.slice(-1)).length === 0) return undefined;
      const { chain } = this.#hasher.answeredBy(messages);
      const length = logLength + messages.length;
      const digest = this.#digest(key, { chain, version: version + messages.length, length });
      return { length, digest };
    };
  }

  /** It includes the context, because a fork has the same receipts and its own versions. */
  #digest(key: string, { chain, version, length }: LogState): string {
    const state = JSON.stringify([this.#context, chain, version, length]);
    return hmac(key, state).toString('base64url').slice(0, DIGEST_CHARS);
  }
}
