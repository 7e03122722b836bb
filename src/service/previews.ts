/** Previews in listings: the first question and the newest message of a context, cut short. */
import { textOf } from '../base/codec.ts';
import { isObject } from '../base/json.ts';
import { withoutPreambles } from '../base/parts/preambles.ts';
import { speakerNamed } from '../base/roles.ts';
import { Removals, type Rows } from '../contexts/index.ts';
import { messageRow } from './render.ts';

/** Seqs among which the first question is looked for. */
const SEARCHED = 16;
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
  function* questions(): Generator<Excerpt> {
    for (let seq = 1; seq <= Math.min(SEARCHED, lastSeq); seq++) {
      const message = messageAt(seq, (role) => speakerNamed(role) === 'user');
      if (message !== null) yield message;
    }
  }
  const [lastCurrent = 0] = removals.lastCurrent(lastSeq + 1, 1);
  const last = lastCurrent === 0 ? null : messageAt(lastCurrent);
  return { first: firstQuestion(questions()), last: last && excerptOf(last) };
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
