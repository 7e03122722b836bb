/** Timers of one attempt. */
import type { Kind, Patience } from './give-up-silent-calls.ts';
import type { Abortable } from './send.ts';

const SILENCE_CHECK_MS = 100;

/** Aborts a request when its caller does, or when time is up. */
export class Deadline implements Abortable {
  /** True if the time of `expectAnswer` ran out. */
  wasSilent = false;
  hasExpired = false;
  onAbort: Abortable['onAbort'] = null;
  readonly #controller = new AbortController();
  readonly #caller: AbortSignal | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #answerTimer: ReturnType<typeof setTimeout> | undefined;

  constructor(ms: number, caller: AbortSignal | undefined) {
    this.#caller = caller;
    caller?.throwIfAborted();
    caller?.addEventListener('abort', this.#abort);
    this.renew(ms);
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  renew(ms: number): void {
    this.stop();
    this.#timer = setTimeout(() => this.#expire(ms), ms);
  }

  /** Aborts the request if its connection seems dead before an answer begins. */
  expectAnswer(patience: Patience, kind: Kind): void {
    const sentAt = performance.now();
    const check = (): void => {
      const silentMs = performance.now() - sentAt;
      this.wasSilent = patience.tryGiveUp(kind, silentMs);
      if (this.wasSilent) this.#expire(Math.round(silentMs));
      else this.#answerTimer = setTimeout(check, SILENCE_CHECK_MS);
    };
    this.#answerTimer = setTimeout(check, patience.leastMs);
  }

  answered(): void {
    clearTimeout(this.#answerTimer);
  }

  /** Until `renew`, time does not count. */
  stop(): void {
    clearTimeout(this.#timer);
  }

  /** Releases the caller's signal. */
  end(): void {
    this.stop();
    this.answered();
    this.#caller?.removeEventListener('abort', this.#abort);
  }

  readonly #abort = (): void => {
    this.#giveUp(this.#caller?.reason);
  };

  #expire(ms: number): void {
    this.hasExpired = true;
    this.#giveUp(new DOMException(`There was no answer for ${ms} ms.`, 'TimeoutError'));
  }

  #giveUp(reason: unknown): void {
    this.#controller.abort(reason);
    this.onAbort?.(this.signal.reason);
  }
}
