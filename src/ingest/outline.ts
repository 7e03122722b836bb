/**
 * The outline of a request body, for the audit trail: the parameters that change what a call
 * destroys or hands out. It holds no text of the client, and skips all messages.
 */
import { type JsonObject } from '../base/json.ts';
import { JsonScanner } from './scanner.ts';
import { POLICIES, SETTINGS_BODY_BYTES_MAX } from './settings.ts';

/** Largest body that the main thread outlines. It parses settings of this size too. */
export const OUTLINE_SYNC_BYTES_MAX = SETTINGS_BODY_BYTES_MAX;

/** Fields of bodies of which a line shows the length. */
const LISTS = ['messages', 'replacement', 'items'];
/** Fields of bodies in which the names of this file are searched too. */
const SETTINGS = ['create', 'policy', 'config'];
/** Fields of bodies whose number, boolean or null is shown. A text or an object shows as true. */
const VALUES = [
  'to_seq',
  'keep_from_seq',
  'at_seq',
  'upsert',
  'window',
  'input_tokens',
  'metadata',
  'model',
  'ttl_seconds',
  'token_budget',
  'trigger_ratio',
  'strategy',
  'target_ratio',
  'limit',
  'pin',
];
const NAMES = [...LISTS, ...SETTINGS, ...VALUES];
/** Above the depth that any node accepts. */
const DEPTH_MAX = 1024;
/** Down to `create.policy.config`. */
const LEVELS_MAX = 4;

export function outlineOf(body: Buffer): JsonObject {
  try {
    const scanner = new JsonScanner(body, DEPTH_MAX);
    return scanner.peekIsObject() ? fieldsOf(scanner, 1) : {};
  } catch {
    // No call accepts such a body.
    return {};
  }
}

function fieldsOf(scanner: JsonScanner, level: number): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  scanner.open();
  while (scanner.nextMember()) {
    const name = NAMES[scanner.keyIn(NAMES)];
    if (name === undefined) scanner.skipValue();
    else fields[name] = shownOf(scanner, name, level);
  }
  return fields;
}

function shownOf(scanner: JsonScanner, name: string, level: number): unknown {
  if (SETTINGS.includes(name) && level < LEVELS_MAX && scanner.peekIsObject()) {
    return fieldsOf(scanner, level + 1);
  }
  if (LISTS.includes(name) && scanner.peekIsArray()) {
    let length = 0;
    for (scanner.open(); scanner.nextElement(); length++) scanner.skipValue();
    return length;
  }
  const isNested = scanner.peekIsObject() || scanner.peekIsArray();
  const json = scanner.readValue();
  if (isNested) return true;
  const value: unknown = JSON.parse(json.toString());
  if (typeof value !== 'string') return value;
  return name === 'strategy' && Object.hasOwn(POLICIES, value) ? value : true;
}
