/**
 * The body of a call for a model, which may wait for minutes. It is kept for another attempt while
 * the node has space. Once the store has read it and the upstream has it, the node may drop it.
 */
import type { JsonObject } from '../base/json.ts';

/** Memory for each byte of parsed JSON. */
export const PARSED_WEIGHT = 4;

export interface WaitingBody {
  /** The memory that it takes. */
  readonly bytes: number;
  /** Null while it is being sent. */
  readonly drop: (() => void) | null;
}

/** Called when the body begins to wait, and whenever it changes afterwards. */
export type OnWait = (body: WaitingBody) => void;

export abstract class ModelBody {
  /** Its Content-Type. */
  abstract readonly type: string;
  abstract readonly fields: JsonObject;
  /** Its bytes as it came. */
  abstract readonly size: number;
  readonly #onWait: OnWait;
  #isWaiting = false;
  #isParsed = false;
  #isSent = false;
  #isWhole = true;

  constructor(onWait: OnWait) {
    this.#onWait = onWait;
  }

  /** False once it has been dropped. It cannot be sent then. */
  get isWhole(): boolean {
    return this.#isWhole;
  }

  /** Its call now waits for a model. `isParsed`: the call still holds its messages. */
  wait({ isParsed = false } = {}): void {
    this.#isParsed = isParsed;
    this.#isWaiting = true;
    this.#report();
  }

  /** The body of one attempt. A change to undefined removes its member. */
  send(changes: JsonObject): { type: string; pieces: Buffer[]; onSent: () => void } {
    this.#isSent = false;
    this.#report();
    const onSent = (): void => {
      this.#isSent = true;
      this.#report();
    };
    return { type: this.type, pieces: this.pieces(changes), onSent };
  }

  drop(): void {
    if (!this.#isWhole) return;
    this.#isWhole = false;
    this.free();
    this.#onWait({ bytes: 0, drop: null });
  }

  protected abstract pieces(changes: JsonObject): Buffer[];
  /** Frees what can be made again, and returns the bytes that are left. */
  protected abstract compact(): number;
  protected abstract free(): void;

  #report(): void {
    if (!this.#isWaiting || !this.#isWhole) return;
    const bytes = this.compact() * (this.#isParsed ? PARSED_WEIGHT : 1);
    this.#onWait({ bytes, drop: this.#isSent ? () => this.drop() : null });
  }
}
