/** Previews in listings: the first and the newest question and the newest message of a context, cut short. */
import { textOf } from '../base/codec.ts';
import { isObject } from '../base/json.ts';
import { withoutPreambles } from '../messages/preambles.ts';
import { speakerNamed } from '../messages/roles.ts';
import { Removals, type Rows } from '../contexts/index.ts';
import { messageRow } from '../queries/index.ts';

/** Seqs among which the first question is looked for, and the newest. */
const SEARCHED = 16;
const NEWEST_SEARCHED = 8;
const TEXT_MAX = 1500;
/** Of an array or an object. */
const MEMBERS_MAX = 12;
/** Of the JSON of a message's parts. Later parts are left out. */
const CHARS_MAX = 8192;
/** Stands for a file or a large text, which is not read. */
// oxlint-disable-next-line no-control-regex
const REFERENCE = /\u0001[0-9a-f]{64}.*/s;

interface Excerpt {
  readonly role: string;
  readonly parts: readonly unknown[];
}

/** Reads only hot storage. */
export function previewOf(rows: Rows, id: string, lastSeq: number): object {
  const removals = new Removals(rows, id);
  const messageAt = (seq: number, isWanted = (_role: string) => true): Excerpt | null => {
    const stored = removals.versionOf(seq) === 0 ? rows.get('message', id, seq) : undefined;
    if (stored === undefined) return null;
    const row = messageRow(stored);
    const parse = (start: number, end: number): unknown =>
      JSON.parse(textOf(row.bytes.subarray(start, end)));
    const role = String(parse(row.roleStart, row.roleEnd));
    return isWanted(role)
      ? { role, parts: parse(row.partsStart, row.partsEnd) as unknown[] }
      : null;
  };
  function* questions(seqs: readonly number[]): Generator<Excerpt> {
    for (const seq of seqs) {
      const message = messageAt(seq, (role) => speakerNamed(role) === 'user');
      if (message !== null) yield message;
    }
  }
  const [lastCurrent = 0] = removals.lastCurrent(lastSeq + 1, 1);
  const last = lastCurrent === 0 ? null : messageAt(lastCurrent);
  const oldest = Array.from({ length: Math.min(SEARCHED, lastCurrent) }, (_, i) => i + 1);
  const newest = oldest.slice(0, NEWEST_SEARCHED).map((n) => lastCurrent + 1 - n);
  return {
    first: firstQuestion(questions(oldest)),
    last: last && excerptOf(last),
    question: firstText(questions(newest)),
  };
}

/** Results of tools may have the user's role, but no text. */
function firstText(messages: Iterable<Excerpt>): string | undefined {
  for (const { parts } of messages) {
    const values = withoutPreambles(parts)
      .filter(isObject)
      .map((part) => part['text']);
    const texts = values.filter((text) => typeof text === 'string');
    if (texts.length > 0)
      return endsOf(texts.map((text) => text.replace(REFERENCE, '…')).join('\n'));
  }
  return undefined;
}

/** A template may have its one variable at either end. The tail begins with a line, so that tails compare. */
function endsOf(text: string): string {
  if (text.length <= TEXT_MAX) return text;
  const head = `${text.slice(0, TEXT_MAX / 3)}\n…\n`;
  const tail = text.slice(head.length - TEXT_MAX);
  return (head + tail.slice(tail.slice(0, TEXT_MAX / 3).indexOf('\n') + 1)).toWellFormed();
}

/** A preamble counts only if the user has said nothing else. */
function firstQuestion(messages: Iterable<Excerpt>): Excerpt | null {
  let preamble: Excerpt | null = null;
  for (const message of messages) {
    const own = excerptOf({ ...message, parts: withoutPreambles(message.parts) });
    if (own.parts.length > 0) return own;
    preamble ??= excerptOf(message);
  }
  return preamble;
}

function excerptOf({ role, parts }: Excerpt): Excerpt {
  let room = CHARS_MAX;
  const short = parts.slice(0, MEMBERS_MAX).map(cut);
  return { role, parts: short.filter((part) => (room -= JSON.stringify(part).length) >= 0) };
}

function cut(value: unknown): unknown {
  if (typeof value === 'string')
    return value.replace(REFERENCE, '…').slice(0, TEXT_MAX).toWellFormed();
  if (Array.isArray(value)) return value.slice(0, MEMBERS_MAX).map(cut);
  if (!isObject(value)) return value;
  const members = Object.entries(value).slice(0, MEMBERS_MAX);
  return Object.fromEntries(members.map(([name, member]) => [name, cut(member)]));
}
