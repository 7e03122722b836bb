/** Stand-ins for the long texts of a message, so that converting it by way of JSON copies none of them. */
import { randomUUID } from 'node:crypto';
import { isObject } from '../../base/json.ts';

const LONG_CHARS = 64 * 1024;
/** Down to the arguments of a call, and to the text of a block in a result. */
const LEVELS = 4;
/** A conversion may put a text below further members. */
const ADDED_LEVELS = 2;

export class LongTexts {
  /** Equal texts have one stand-in. */
  readonly #standIns = new Map<string, string>();
  readonly #texts = new Map<string, string>();

  takeOut(message: unknown): unknown {
    return mapTexts(message, LEVELS, (text) => {
      if (text.length < LONG_CHARS) return text;
      const standIn = this.#standIns.getOrInsert(text, randomUUID());
      this.#texts.set(standIn, text);
      return standIn;
    });
  }

  putBack(part: unknown): unknown {
    if (this.#standIns.size === 0) return part;
    return mapTexts(part, LEVELS + ADDED_LEVELS, (text) => this.#texts.get(text) ?? text);
  }
}

/** Copies only the objects and lists in which a text changes. */
function mapTexts(value: unknown, levels: number, map: (text: string) => string): unknown {
  if (typeof value === 'string') return map(value);
  if (levels === 0 || (!isObject(value) && !Array.isArray(value))) return value;
  const members = Object.values(value);
  const mapped = members.map((member) => mapTexts(member, levels - 1, map));
  if (mapped.every((member, i) => member === members[i])) return value;
  if (Array.isArray(value)) return mapped;
  return Object.fromEntries(Object.keys(value).map((name, i) => [name, mapped[i]]));
}
