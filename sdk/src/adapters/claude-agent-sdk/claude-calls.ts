/**
 * Finds the model calls in transcripts, each once. The Python client has the same rules.
 *
 * A call has one entry for each content block, possibly in several batches. Each repeats the usage,
 * which is final once `stop_reason` is set. A fork copies entries, with their usage.
 */
import type { ModelCall } from '../usage.ts';

type Fields = Readonly<Record<string, unknown>>;

interface Place {
  readonly seq: number;
  readonly version: number;
}

export interface StoredEntry {
  readonly entry: Fields;
  /** Of the write that added it. Null if an earlier write did. */
  readonly version: number | null;
}

export interface Call extends ModelCall {
  readonly id: unknown;
  readonly isFinal: boolean;
}

export type DueCall = Call & { readonly version: number };

/** Transcripts whose newest call is remembered. The least recently written is evicted. */
const TRANSCRIPTS_MAX = 10_000;
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z$/;

export class CallFinder {
  readonly #newest = new Map<string, { readonly call: DueCall; isReported: boolean }>();
  /** The last seq before each batch whose append has not succeeded yet. */
  readonly #starts = new Map<string, number>();

  /**
   * Takes the context's state before an append. The result gives each place its version for `due`.
   * A failed append may have been applied, so its entries are still new when it is repeated.
   */
  begin(context: string, last: Place): (place: Place) => number | null {
    const start = this.#starts.get(context) ?? last.seq;
    this.#starts.set(context, start);
    if (this.#starts.size > TRANSCRIPTS_MAX) this.#starts.delete(this.#starts.keys().next().value!);
    return ({ seq, version }) => {
      if (seq > last.seq) return version;
      // An unchanged entry has the newest version as its place. Each message added one.
      return seq > start ? last.version - (last.seq - seq) : null;
    };
  }

  /** The calls to report after a batch was stored in this context. */
  due(context: string, sessionId: string, batch: readonly StoredEntry[]): DueCall[] {
    this.#starts.delete(context);
    const calls = batch.map(({ entry }) => callOf(entry, sessionId));
    const known = new Set(
      calls.flatMap((call, i) => (call?.isFinal && batch[i]?.version === null ? [call.id] : [])),
    );
    const due: DueCall[] = [];
    let newest = this.#newest.get(context);
    const close = (): void => {
      if (newest === undefined || newest.isReported) return;
      newest.isReported = true;
      due.push(newest.call);
    };
    for (const [i, { entry, version }] of batch.entries()) {
      const call = calls[i];
      if (version === null) continue;
      if (call === undefined) {
        if (endsTurn(entry)) close();
        continue;
      }
      const isSame = newest !== undefined && newest.call.id === call.id;
      if (!isSame) close();
      const isReported = known.has(call.id) || (isSame && newest?.isReported === true);
      // A call belongs to the version before its first block.
      const before = (isSame ? newest?.call.version : undefined) ?? version - 1;
      newest = { call: { ...call, version: before }, isReported };
    }
    if (newest?.call.isFinal) close();
    this.#newest.delete(context);
    if (newest !== undefined) this.#newest.set(context, newest);
    if (this.#newest.size > TRANSCRIPTS_MAX) this.#newest.delete(this.#newest.keys().next().value!);
    return due;
  }

  forget(context: string): void {
    this.#newest.delete(context);
    this.#starts.delete(context);
  }
}

function callOf(entry: Fields, sessionId: string): Call | undefined {
  const isCopy = 'forkedFrom' in entry || (entry['requestSessionId'] ?? sessionId) !== sessionId;
  if (entry['type'] !== 'assistant' || isCopy) return undefined;
  const { id, model, stop_reason, usage } = fieldsOf(entry['message']);
  const count = (name: string): number => {
    const tokens = fieldsOf(usage)[name];
    return Number.isSafeInteger(tokens) ? Math.max(0, Number(tokens)) : 0;
  };
  const cachedTokens = count('cache_read_input_tokens');
  const cacheWriteTokens = count('cache_creation_input_tokens');
  const inputTokens = count('input_tokens') + cachedTokens + cacheWriteTokens;
  // The program's own notes, such as errors, have the form of answers.
  if (inputTokens === 0) return undefined;
  return {
    id: id ?? entry['uuid'] ?? Symbol(),
    isFinal: stop_reason !== null,
    model: typeof model === 'string' ? model : undefined,
    at: TIME.exec(String(entry['timestamp']))?.[0],
    inputTokens,
    cachedTokens,
    cacheWriteTokens,
    outputTokens: count('output_tokens'),
    // The program chooses the prompt.
    calibrate: false,
  };
}

/** An interrupted call never gets a `stop_reason`. Results of tools can stand between its blocks. */
function endsTurn({ type, isMeta, message }: Fields): boolean {
  if (type !== 'user') return type === 'cost-state';
  const blocks: unknown[] = [fieldsOf(message)['content']].flat();
  return !isMeta && !blocks.some((block) => fieldsOf(block)['type'] === 'tool_result');
}

function fieldsOf(value: unknown): Fields {
  return typeof value === 'object' && value !== null ? (value as Fields) : {};
}
