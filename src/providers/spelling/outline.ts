/**
 * The spelling of a stored message: the message as its API had it, in an outline that refers to
 * the stored parts. So no content is stored twice, and a masked or edited part shows as it is now.
 *
 *   message   {"role":"user","content":[{"type":"text","text":"Hi"}],"partial":true}
 *   parts     [{"type":"text","text":"Hi"}]
 *   outline   {"role":"user","content":["$0"],"partial":true}
 *
 * `$0.text` is a member of a part. A string that begins with `$` gets a second one.
 */
import { isObject, stringFrom, type JsonObject } from '../../base/json.ts';

/** The key of the spelling in a message's metadata. */
export const SPELLING = 'fastpaca_spelling';
/** Levels of a message at which values are looked up, and levels of a part that offer them. */
const MESSAGE_DEPTH = 4;
const PART_DEPTH = 2;
/** Limit on the uses of one reference. More would let a small message fill a large window. */
const USES_MAX = 4;
/** Of a wider object or list, the members are not looked at one by one. */
const MEMBERS_MAX = 256;
const PLAIN_NAME = /^\w+$/;

/** A message in the layout of an API. */
export interface SpeltMessage {
  /** The name of the API's format. */
  readonly for: string;
  readonly message: JsonObject;
  /** A model wrote the message. A program would not send all of it back. */
  readonly isAnswer?: true | undefined;
  /** The message is valid only after the reasoning before it. */
  readonly followsReasoning?: true | undefined;
}

/** The value of SPELLING for a message with these parts. */
export function spellingOf(spelt: SpeltMessage, parts: readonly JsonObject[]): JsonObject {
  const references = new References(parts);
  const outline = (value: unknown, name: string, depth: number): unknown => {
    const reference = depth < MESSAGE_DEPTH ? references.take(name, value) : undefined;
    if (reference !== undefined) return reference;
    if (typeof value === 'string') return value.startsWith('$') ? `$${value}` : value;
    return mapMembers(value, (member, key) => outline(member, key, depth + 1));
  };
  return { ...spelt, message: outline(spelt.message, '', 0), parts: parts.length };
}

/**
 * Rebuilds a message in its API's layout. Null if it has no spelling, or an edit has outdated that.
 */
export function speltMessageOf(
  metadata: JsonObject | undefined,
  parts: readonly unknown[],
): SpeltMessage | null {
  const spelling = metadata?.[SPELLING];
  if (!isObject(spelling) || spelling['parts'] !== parts.length) return null;
  const uses = new Map<string, number>();
  let isWhole = true;
  const fill = (value: unknown): unknown => {
    if (typeof value !== 'string' || !value.startsWith('$')) return mapMembers(value, fill);
    if (value.startsWith('$$')) return value.slice(1);
    const count = (uses.get(value) ?? 0) + 1;
    uses.set(value, count);
    const found = value.slice(1).split('.').reduce<unknown>(memberOf, parts);
    isWhole &&= found !== undefined && count <= USES_MAX;
    return found;
  };
  const message = fill(spelling['message']);
  if (!isWhole || !isObject(message)) return null;
  return {
    for: stringFrom(spelling['for']),
    message,
    isAnswer: spelling['isAnswer'] === true || undefined,
    followsReasoning: spelling['followsReasoning'] === true || undefined,
  };
}

/** Finds the place of a value in the parts. Equal values take their places in order. */
class References {
  /** By a member's name and key; the first place is last. A whole part has no name. */
  readonly #places = new Map<string, string[]>();
  /** The keys of objects and lists by identity, of strings by value, and of JSON texts. */
  readonly #keys = new Map<unknown, string>();
  readonly #keysOfJson = new Map<string, string>();

  constructor(parts: readonly JsonObject[]) {
    for (let i = parts.length - 1; i >= 0; i--) this.#add(parts[i], '', [`$${i}`]);
  }

  take(name: string, value: unknown): string | undefined {
    if (!isContent(name, value)) return undefined;
    const json = this.#keyOf(value);
    // A string of any name becomes the `text` of a part.
    const places = this.#places.get(`${name} ${json}`) ?? this.#places.get(`text ${json}`);
    return places !== undefined && places.length > 1 ? places.pop() : places?.[0];
  }

  #add(value: unknown, name: string, path: readonly string[]): void {
    if (!isContent(name, value)) return;
    const key = `${name} ${this.#keyOf(value)}`;
    this.#places.getOrInsert(key, []).push(path.join('.'));
    if (!isObject(value) || path.length > PART_DEPTH) return;
    for (const inner of Object.keys(value).slice(0, MEMBERS_MAX)) {
      if (PLAIN_NAME.test(inner)) this.#add(value[inner], inner, [...path, inner]);
    }
  }

  /** A short key that is equal for values with equal JSON. Each value is read once, and not at every level around it. */
  #keyOf(value: unknown): string {
    if (typeof value === 'string') return this.#keys.getOrInsert(value, `s${this.#keys.size}`);
    if (!isObject(value) && !Array.isArray(value)) return JSON.stringify(value);
    return this.#keys.getOrInsertComputed(value, () => {
      const size = Array.isArray(value) ? value.length : Object.keys(value).length;
      const isWhole = size > MEMBERS_MAX;
      const json = isWhole
        ? `=${JSON.stringify(value)}`
        : JSON.stringify(mapMembers(value, (member) => this.#keyOf(member)));
      return this.#keysOfJson.getOrInsert(json, `o${this.#keysOfJson.size}`);
    });
  }
}

function isContent(name: string, value: unknown): boolean {
  if (name === 'role' || name === 'type' || value === null) return false;
  return typeof value === 'string' || typeof value === 'object';
}

/** Maps the members of an object, or the elements of a list, which get the name ''. */
function mapMembers(value: unknown, map: (member: unknown, name: string) => unknown): unknown {
  if (Array.isArray(value)) return value.map((element) => map(element, ''));
  if (!isObject(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, each]) => [name, map(each, name)]));
}

function memberOf(value: unknown, name: string): unknown {
  const hasIt = typeof value === 'object' && value !== null && Object.hasOwn(value, name);
  return hasIt ? (value as JsonObject)[name] : undefined;
}
