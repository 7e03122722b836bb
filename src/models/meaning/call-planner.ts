/**
 * State machine that plans the embedding calls of the backlog. It has no clock and does no IO:
 * `next` returns the calls to make, and `ended` takes their results.
 *
 *   state      next call                     if it is answered            if it is refused
 *   sending    texts, as pace and limit let  sending                      checking
 *   checking   a text that no cache has      splitting, or for one text   an outage: pause, and
 *                                            shortening                   acquit the refused call
 *   splitting  half of the refused call      once all are: sending, with  checking
 *                                            that size as the limit
 *   shortening one text, by TRIAL            sending                      the next step; after the
 *                                                                         last, the text is skipped
 *
 * In every state, a rate limit pauses and changes nothing else, and an outage pauses and acquits.
 * Texts that were paid for without a usable answer go alone, where no index can be wrong.
 *
 * Example: a server takes 10 texts in a call, and 30 wait.
 *
 *   sending 30: 400 -> checking: 200 -> splitting 15: 400 -> checking: 429, pause, 200
 *   -> splitting 8, 7: 200 -> sending, at most 8 texts in a call
 */
import { backoffMs } from '../../base/backoff.ts';
import { CallPace } from './call-pace.ts';

/** OpenAI takes 2,048 texts, but a question waits behind these on a small server. */
const TEXTS_MAX = 64;
const RETRY = { firstMs: 1000, msMax: 15_000 };
/** Quotas are for a minute. A call that is turned away for longer may be above the whole quota. */
const QUOTA_MS = 60_000;
/** Lifetime of a limit, by how plainly the server has refused the larger call. */
const LIMIT_MS = { refused: 86_400_000, limited: 600_000, unclear: 60_000 };
/** The lengths at which a refused text is tried again. Small models take 128 to 512 tokens. */
export const SHORTER_LENGTHS = [400, 200, 100];
/**
 * Steps for a text that was refused alone. The repetitions get past a balancer with one dead
 * server, and the checks keep an outage from passing for a refusal.
 */
const TRIAL = ['whole', 'whole', ...SHORTER_LENGTHS, 'check', 100, 100, 100, 'check'] as const;

export interface PlannedText {
  /** Stays the same while the text waits. */
  readonly key: string;
  /** A call has texts of one bill. */
  readonly bill: string;
  readonly text: string;
}

export interface PlannedCall<T extends PlannedText = PlannedText> {
  /** Empty: a check. */
  readonly texts: readonly T[];
  /** The length to which its one text is cut. */
  readonly cutTo?: number;
}

export type Outcome =
  | 'answered'
  /** The server refuses the call's size or one of its texts, or else it refuses all calls. */
  | 'refused'
  /** The same, with a status that a passing fault has too. */
  | 'unclear'
  /** Paid for, but the answer lacks a vector for each text. */
  | 'garbled'
  /** Perhaps paid for, but no answer came. */
  | 'lost'
  | 'limited'
  | 'down';

export interface CallResult {
  readonly call: PlannedCall;
  readonly outcome: Outcome;
  readonly ms: number;
  readonly retryAfterMs: number;
}

interface Suspect {
  readonly keys: ReadonlySet<string>;
  readonly outcome: 'refused' | 'unclear';
}

type State =
  | { readonly name: 'sending' }
  | { readonly name: 'checking'; readonly suspect: Suspect | null }
  | { readonly name: 'splitting'; readonly suspect: Suspect }
  | { readonly name: 'shortening'; readonly key: string; readonly step: number };

const SENDING: State = { name: 'sending' };
const ACQUITTED: State = { name: 'checking', suspect: null };
const CHECK = { texts: [] };

export class CallPlanner {
  /** No call may begin before this time. */
  pausedUntil = -QUOTA_MS;
  readonly #random: () => number;
  readonly #pace = new CallPace();
  /** Keys of texts that were paid for in vain. Emptied when nothing waits. */
  readonly #alone = new Set<string>();
  #state = SENDING;
  #limit = { texts: TEXTS_MAX, until: 0 };
  /** Pauses since the last answer. */
  #pauses = 0;
  /** The first of the rate limits in a row. */
  #limitedSince: number | null = null;

  constructor(random: () => number) {
    this.#random = random;
  }

  /** The calls to make at once. `waiting`: the texts without a vector, the most urgent first. */
  next<T extends PlannedText>(waiting: readonly T[], now: number): PlannedCall<T>[] {
    const state = this.#state;
    switch (state.name) {
      case 'sending':
        if (waiting.length === 0) this.#alone.clear();
        return this.#pack(waiting, this.#textsMax(now), this.#callsMax(now));
      case 'checking':
        return [CHECK];
      case 'splitting': {
        const { keys, outcome } = state.suspect;
        const half = Math.ceil(keys.size / 2);
        const suspects = waiting.filter(({ key }) => keys.has(key));
        if (suspects.length > 0) return this.#pack(suspects, half, 1);
        // No text was to blame, so the size was. Passing faults must not halve it again and again.
        const mayLower = outcome === 'refused' || now >= this.#limit.until;
        if (mayLower) this.#limit = { texts: half, until: now + LIMIT_MS[outcome] };
        break;
      }
      case 'shortening': {
        const text = waiting.find(({ key }) => key === state.key);
        const step = TRIAL[state.step];
        if (text === undefined) break;
        if (step === 'check') return [CHECK];
        return [typeof step === 'number' ? { texts: [text], cutTo: step } : { texts: [text] }];
      }
    }
    this.#state = SENDING;
    return this.next(waiting, now);
  }

  /** Takes the results of all calls of `next`. Returns the key of a text that is to be skipped. */
  ended(results: readonly CallResult[], now: number): string | null {
    this.#pace.measure(results.map(measurementOf));
    for (const { call, outcome } of results) {
      if (outcome !== 'garbled' && outcome !== 'lost') continue;
      for (const { key } of call.texts) this.#alone.add(key);
    }
    const failures = results.filter(({ outcome }) => outcome !== 'answered');
    if (failures.length < results.length) this.#pauses = 0;
    const failure = failures.find(({ outcome }) => outcome === 'limited') ?? failures[0];
    if (failure?.outcome !== 'limited') this.#limitedSince = null;
    if (failure === undefined) return this.#answered(results[0]?.call.texts.length === 0);
    this.#failed(failure, now);
    return null;
  }

  #answered(isCheck: boolean): string | null {
    const state = this.#state;
    if (state.name === 'checking') this.#state = stateAfterCheck(state.suspect);
    if (state.name !== 'shortening') return null;
    const isLast = state.step === TRIAL.length - 1;
    this.#state = isCheck && !isLast ? { ...state, step: state.step + 1 } : SENDING;
    return isCheck && isLast ? state.key : null;
  }

  #failed(result: CallResult, now: number): void {
    const { call, outcome } = result;
    const state = this.#state;
    if (outcome === 'limited') return this.#limited(result, now);
    if (outcome === 'down' || outcome === 'lost' || call.texts.length === 0) {
      // A call that cost nothing is its own check.
      const needsCheck = outcome !== 'down' || call.texts.length === 0;
      this.#state = needsCheck ? ACQUITTED : SENDING;
      return this.#pause(result, now);
    }
    if (state.name === 'shortening') {
      this.#state = { ...state, step: state.step + 1 };
    } else if (outcome === 'garbled' && call.texts.length > 1) {
      this.#state = ACQUITTED;
    } else {
      const keys = new Set(call.texts.map(({ key }) => key));
      const suspect: Suspect = { keys, outcome: outcome === 'refused' ? outcome : 'unclear' };
      this.#state = { name: 'checking', suspect };
    }
  }

  #limited(result: CallResult, now: number): void {
    const { length } = result.call.texts;
    this.#limitedSince ??= now;
    if (now - this.#limitedSince > QUOTA_MS && length > 1) {
      this.#limit = { texts: length >> 1, until: now + LIMIT_MS.limited };
      this.#state = SENDING;
    }
    this.#pause(result, now);
  }

  #pause({ retryAfterMs }: CallResult, now: number): void {
    const ms = backoffMs(++this.#pauses, RETRY, this.#random());
    this.pausedUntil = now + Math.max(retryAfterMs, ms);
  }

  #textsMax(now: number): number {
    return now < this.#limit.until ? this.#limit.texts : TEXTS_MAX;
  }

  /** After a pause, calls at once would only take the quota from each other. */
  #callsMax(now: number): number {
    return now < this.pausedUntil + QUOTA_MS ? 1 : this.#pace.calls;
  }

  /** Texts that go alone go last, so one that crashes the server holds up no other. */
  #pack<T extends PlannedText>(waiting: readonly T[], textsMax: number, callsMax: number) {
    const calls: { texts: T[]; length: number }[] = [];
    for (const one of waiting) {
      if (this.#alone.has(one.key)) continue;
      const { length } = one.text;
      const call = calls.findLast(({ texts }) => texts[0]?.bill === one.bill);
      if (call && call.texts.length < textsMax && call.length + length <= this.#pace.length) {
        call.texts.push(one);
        call.length += length;
      } else if (calls.length < callsMax) {
        calls.push({ texts: [one], length });
      }
    }
    if (calls.length > 0) return calls.map(({ texts }) => ({ texts }));
    return waiting.slice(0, 1).map((one) => ({ texts: [one] }));
  }
}

function stateAfterCheck(suspect: Suspect | null): State {
  if (suspect === null) return SENDING;
  const [key = ''] = suspect.keys;
  if (suspect.keys.size === 1) return { name: 'shortening', key, step: 0 };
  return { name: 'splitting', suspect };
}

function measurementOf({ call, outcome, ms }: CallResult) {
  const length = call.cutTo ?? call.texts.reduce((sum, { text }) => sum + text.length, 0);
  return { length, ms, isAnswered: outcome === 'answered' };
}
