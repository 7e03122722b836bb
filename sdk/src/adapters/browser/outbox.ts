/** Holds one value until a server has taken it, also over a reload of the tab. */

export class Outbox<T> {
  readonly #key: string;
  /** undefined until the storage was read. */
  #value: T | null | undefined;

  constructor(key: string) {
    this.#key = key;
  }

  get value(): T | null {
    if (this.#value !== undefined) return this.#value;
    try {
      this.#value = JSON.parse(sessionStorage.getItem(this.#key) ?? 'null') as T | null;
    } catch {
      this.#value = null;
    }
    return this.#value;
  }

  set value(value: T | null) {
    this.#value = value;
    try {
      sessionStorage.removeItem(this.#key);
      if (value !== null) sessionStorage.setItem(this.#key, JSON.stringify(value));
    } catch {
      // The storage is full or forbidden: the value then lasts only as long as the page.
    }
  }
}
