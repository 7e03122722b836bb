/**
 * Log digests let a call at a context's URL skip reading a long log. If a request contained the
 * whole log, the receipt of its answer stores a digest of that history (fingerprints.ts) and of the
 * context's version. The next request computes the same digest from its own history and the current
 * version.
 *
 * Every edit, removal and rewind raises the version, so equal digests prove that the log is a
 * prefix of the request. Otherwise the call compares the messages, and its answer gets a new
 * digest. The digest is keyed by `checksum_key`, which any erasure deletes.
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

/** Requests with fewer messages use no digest, because a short log is cheap to read. */
const MESSAGES_MIN = 64;
const DIGEST_CHARS = 16;

/**
 * Computes the log digest for an answer's receipt. Call it only once, because it advances the hash.
 * `turn.version` is the context's version after the question was stored.
 */
export type LogDigester = (
  answer: Answer,
  turn: { readonly version: number; readonly recording: Recording },
) => Receipt['log'];

interface LogState {
  readonly chain: string;
  readonly version: number;
  readonly length: number;
}

/**
 * Checks and computes the log digests of one call. It lives until the model has answered, so it
 * holds only hash state and no messages, to save memory.
 */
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
    // A message that has only an item id or an audio id must be filled in from the log.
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

  /**
   * Compares the request with the digest in the log's last receipt. Null unless the request
   * consists of the whole log followed by a new question.
   */
  match({ version, checksum_key: key }: ContextInfo, log: LogEnd): LogMatch | null {
    const [newest] = this.#hasher.answers;
    const stored = receiptOf(log.messages.at(-1))?.log;
    if (!stored || key === undefined) return null;
    if (newest === undefined || this.#hasher.question === undefined) return null;
    const digest = this.#digest(key, { chain: newest.chain, version, length: stored.length });
    return digest === stored.digest ? { end: newest.end, logLength: stored.length } : null;
  }

  /**
   * Returns the function that digests the log once the answer is known. Undefined if the log will
   * differ from the request after the plan.
   */
  digester(info: ContextInfo | null, plan: WritePlan): LogDigester | undefined {
    const { logLength } = plan;
    if (logLength === undefined) return undefined;
    const changes = plan.edits.length + Number(plan.rewindTo !== null) + plan.messages.length;
    const plannedVersion = (info?.version ?? 0) + changes;
    return ({ messages, choices }, { version, recording }) => {
      const [key] = recording.keys;
      // If the command was retried, its reply may report a version that includes other clients'
      // writes. The log then need not equal the request, so no digest is stored.
      if (key === undefined || version !== plannedVersion) return undefined;
      // The history hash covers neither alternative choices nor reasoning at the end of an answer.
      // Such answers get no digest, and the next request is compared with the log itself.
      if (choices !== undefined || itemKeysOf(messages.slice(-1)).length === 0) return undefined;
      const { chain } = this.#hasher.answeredBy(messages);
      const length = logLength + messages.length;
      const digest = this.#digest(key, { chain, version: version + messages.length, length });
      return { length, digest };
    };
  }

  /**
   * The digest includes the context id, because a fork copies the receipts of its source but counts
   * its own versions.
   */
  #digest(key: string, { chain, version, length }: LogState): string {
    const state = JSON.stringify([this.#context, chain, version, length]);
    return hmac(key, state).toString('base64url').slice(0, DIGEST_CHARS);
  }
}
