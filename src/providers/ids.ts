/** Ids and names of calls that every provider accepts. */
import { hash } from 'node:crypto';

const VALID = /^[a-zA-Z0-9_-]+$/;
const HASH_UNITS = 16;
/** A window has fewer than ten million calls. */
const SUFFIX_UNITS_MAX = '_9999999'.length;

/**
 * Issues the ids of the calls of a window, in order. A valid new id is kept; an invalid one is cut and gets a hash; a reused
 * one gets `_2`, `_3` … An id depends only on earlier calls, so it stays the same while the window grows.
 */
export class CallIds {
  readonly #taken = new Set<string>();
  /** Next suffix by the part of the id that suffixes never cut, so that reused ids take constant time. */
  readonly #next = new Map<string, number>();
  readonly #unitsMax: number;

  constructor(unitsMax: number) {
    this.#unitsMax = unitsMax;
  }

  issue(id: string): string {
    const base = id.length <= this.#unitsMax && VALID.test(id) ? id : shorten(id, this.#unitsMax);
    let issued = base;
    const start = base.slice(0, this.#unitsMax - SUFFIX_UNITS_MAX);
    for (let n = this.#next.get(start) ?? 2; this.#taken.has(issued); n++) {
      const suffix = `_${n}`;
      issued = base.slice(0, this.#unitsMax - suffix.length) + suffix;
      this.#next.set(start, n + 1);
    }
    this.#taken.add(issued);
    return issued;
  }
}

function shorten(id: string, unitsMax: number): string {
  const safe = id.slice(0, unitsMax - HASH_UNITS - 1).replace(/[^a-zA-Z0-9_-]/g, '_');
  return `${safe}_${hash('sha256', id, 'hex').slice(0, HASH_UNITS)}`;
}

/** A name that providers accept for a tool. They differ in its length. */
export function toolName(name: string, unitsMax: number): string {
  return name.length <= unitsMax && VALID.test(name) ? name : name.slice(0, unitsMax).replace(/[^a-zA-Z0-9_-]/g, '_');
}
