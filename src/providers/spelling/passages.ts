/**
 * Follows which stored messages the turns of a window are made of. A passage is a run of turns
 * with its messages: a question, or an answer with its results. It goes to the model as it was
 * spelt, unless a policy, a dialect or the rules of the API change it. Then it is translated.
 */
import { parseExact } from '../../base/exact-json.ts';
import type { Dialect } from '../../messages/dialects.ts';
import { isBlank } from '../conversation.ts';
import type { AssistantItem, Content, MessageRun, Source, Speller, Turn } from '../conversation.ts';
import { LAYOUT } from '../items.ts';
import { isObject, stringOf, type JsonObject } from '../json.ts';
import { thoughtSignatureOf } from '../native.ts';
import type { ShownElement } from '../result-notes.ts';
import { roleOf } from '../stored-parts.ts';
import { SPELLING, speltMessageOf } from './outline.ts';

const PLAIN_ROLES: readonly string[] = ['system', 'developer', 'user', 'assistant'];

/** The message as it was spelt for this API; null if it came another way. */
export function sourceOf(
  { row, seq, texts }: ShownElement & { readonly seq: number },
  speller: Speller,
): Source | null {
  // The messages of a replacement were written elsewhere.
  if (seq === 0) return null;
  const stored = row.bytes.subarray(row.metadataStart, row.metadataEnd);
  const metadata = parse(texts?.inline(stored) ?? stored) as JsonObject;
  const parts = parse(row.bytes.subarray(row.partsStart, row.partsEnd)) as unknown[];
  if (SPELLING in metadata || LAYOUT in metadata) {
    const spelt = speltMessageOf(metadata, parts);
    return spelt?.for === speller.name ? { ...spelt, seq } : null;
  }
  const [part] = parts;
  if (parts.length !== 1 || !isObject(part) || Object.keys(part).length !== 2) return null;
  const role = roleOf(row);
  const message = { role, content: part['text'] };
  const isPlain = part['type'] === speller.textType(role) && isPlainMessage(message);
  return isPlain ? { for: speller.name, message, seq } : null;
}

/** A role and a text. Such a message is stored without a spelling. */
export function isPlainMessage(message: JsonObject): boolean {
  const { role, content } = message;
  if (typeof content !== 'string' || isBlank(content)) return false;
  return PLAIN_ROLES.includes(role as string) && Object.keys(message).length === 2;
}

function parse(json: Uint8Array): unknown {
  return parseExact(Buffer.from(json.buffer, json.byteOffset, json.length).toString());
}

/** Makes one passage of the turns that a message has added to. */
export function joinPassages(turns: Iterable<Turn>): MessageRun {
  let joined: MessageRun | undefined;
  for (const turn of turns) {
    const own = turn.passage ?? { turns: [turn], sources: [], isWhole: true, isShortened: false };
    joined ??= own;
    turn.passage = joined;
    if (own === joined) continue;
    for (const other of own.turns) other.passage = joined;
    joined.turns.push(...own.turns);
    joined.sources.push(...own.sources);
    joined.sources.sort((a, b) => a.seq - b.seq);
    joined.isWhole &&= own.isWhole;
    joined.isShortened ||= own.isShortened;
  }
  if (joined === undefined) throw new Error('a message without a turn');
  return joined;
}

/** Whether `shown`, the turns of a passage after its dialect, still say what was spelt. */
export function isIntact(passage: MessageRun, shown: readonly Turn[], dialect: Dialect): boolean {
  const { turns, isWhole } = passage;
  if (!isWhole || turns.length !== shown.length) return false;
  return turns.every((turn, i) => isSameTurn(turn, shown[i] as Turn, dialect));
}

function isSameTurn(stored: Turn, shown: Turn, dialect: Dialect): boolean {
  if (stored.role === 'system' && shown.role === 'system') {
    return stored.isDeveloper === shown.isDeveloper && stored.texts.length === shown.texts.length;
  }
  const [before, after] = [itemsOf(stored), itemsOf(shown)];
  if (stored.role !== shown.role || before.length !== after.length) return false;
  return before.every((item, i) => !isWithheld(item) && isSameItem(item, after[i], dialect));
}

type Item = Content | AssistantItem;

function itemsOf(turn: Turn): readonly Item[] {
  if (turn.role === 'system') return [];
  return turn.role === 'user' ? turn.content : turn.items;
}

/** Whether it has thinking whose signature no longer holds. */
export function hasOutdated({ turns }: MessageRun): boolean {
  return turns.flatMap(itemsOf).some((item) => item.type === 'reasoning' && item.isOutdated);
}

/** Files above the limits of a request. */
function isWithheld(item: Item): boolean {
  if (item.type !== 'call') return item.type === 'text' && item.isChanged === true;
  return item.outputs.some((out) => out.form === 'content' && out.content.some(isWithheld));
}

function isSameItem(stored: Item, shown: Item | undefined, dialect: Dialect): boolean {
  if (stored.type !== 'call' || shown?.type !== 'call') return stored === shown;
  const { part, outputs, thoughtSignature } = shown;
  if (dialect.ids !== undefined && shown.id !== speltId(part.value)) return false;
  if (thoughtSignature !== undefined && thoughtSignature !== thoughtSignatureOf(part)) return false;
  // A template takes no files in a result.
  const hasFiles = stored.outputs.some(
    (out) => out.form === 'content' && out.content.some(({ type }) => type === 'media'),
  );
  return part === stored.part && (outputs === stored.outputs || !hasFiles);
}

/** The id by which a result names this call. */
export function speltId(call: JsonObject): string {
  return stringOf(call, 'call_id' in call ? 'call_id' : 'id');
}
