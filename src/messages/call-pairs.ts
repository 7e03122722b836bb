/**
 * Pairing of tool calls and results. A result answers an open call of its id. Real logs reuse ids,
 * so the newest step with such a call counts; within a step, calls are answered in order. A step
 * ends at a result or at a message of the user. A further result with the id of an answered call
 * joins that call.
 *
 * Apply uses `answeredCall`, so a change needs a new command format.
 */
import { STORED_ROLES } from './roles.ts';
import { NO_ID } from './tool-parts.ts';

/** The call that a result answers, among the open calls of its id in the order of the log. */
export function answeredCall<Call>(
  open: readonly Call[],
  shareStep: (earlier: Call, later: Call) => boolean,
): Call | undefined {
  let at = open.length - 1;
  while (at > 0 && shareStep(open[at - 1] as Call, open[at] as Call)) at--;
  return open[at];
}

/** A result without an id may answer any open call. Gemini's results must name the call's tool. */
export function fitsWithoutId(resultId: string, toolName: string): boolean {
  return resultId === NO_ID || resultId === toolName;
}

interface OpenCall<Call> {
  readonly call: Call;
  readonly id: string;
  readonly name: string;
  readonly step: number;
}

/** Pairs the calls and results of a conversation that is read from its start, or from any message. */
export class CallPairs<Call> {
  readonly #open = new Map<string, OpenCall<Call>[]>();
  readonly #answered = new Map<string, Call>();
  /** Open calls of the newest step that had calls. */
  readonly #newest = new Set<OpenCall<Call>>();
  #step = 0;

  beginMessage(role: string): void {
    if (STORED_ROLES.get(role) === 'user') this.#step++;
  }

  addCall(id: string, name: string, call: Call): void {
    const [previous] = this.#newest;
    if (previous?.step !== this.#step) this.#newest.clear();
    const entry = { call, id, name, step: this.#step };
    const open = this.#open.get(id) ?? [];
    open.push(entry);
    this.#open.set(id, open);
    this.#newest.add(entry);
  }

  /** Returns the call of the result; undefined if there is none. */
  addResult(id: string): Call | undefined {
    this.#step++;
    const found = this.#next(id);
    if (found === undefined) return this.#answered.get(id);
    const open = this.#open.get(found.id) ?? [];
    open.splice(open.lastIndexOf(found), 1);
    this.#newest.delete(found);
    if (found.id !== NO_ID) this.#answered.set(found.id, found.call);
    return found.call;
  }

  /** Whether a result with this id would answer an open call. */
  awaits(id: string): boolean {
    return this.#next(id) !== undefined;
  }

  unanswered(): Call[] {
    return [...this.#open.values()].flat().map(({ call }) => call);
  }

  #next(id: string): OpenCall<Call> | undefined {
    const named = answeredCall(this.#open.get(id) ?? [], (a, b) => a.step === b.step);
    if (named !== undefined) return named;
    for (const open of this.#newest) if (fitsWithoutId(id, open.name)) return open;
    return undefined;
  }
}
