/** Previews in listings: the first question and the newest message of a context, cut short. */
import { textOf } from '../base/codec.ts';
import { isObject } from '../base/json.ts';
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

/** Reads only hot storage. */
export function previewOf(rows: Rows, id: string, lastSeq: number): object {
  const removals = new Removals(rows, id);
  const excerptOf = (seq: number, isWanted = (_role: string) => true) => {
    const stored = removals.versionOf(seq) === 0 ? rows.get('message', id, seq) : undefined;
    if (stored === undefined) return null;
    const row = messageRow(stored);
    const parse = (start: number, end: number): unknown =>
      JSON.parse(textOf(row.bytes.subarray(start, end)));
    const role = String(parse(row.roleStart, row.roleEnd));
    if (!isWanted(role)) return null;
    const parts = cut(parse(row.partsStart, row.partsEnd)) as unknown[];
    let room = CHARS_MAX;
    return { role, parts: parts.filter((part) => (room -= JSON.stringify(part).length) >= 0) };
  };
  let first = null;
  for (let seq = 1; seq <= Math.min(SEARCHED, lastSeq) && !first?.parts.length; seq++)
    first = excerptOf(seq, (role) => speakerNamed(role) === 'user');
  const [last = 0] = removals.lastCurrent(lastSeq + 1, 1);
  return { first, last: last === 0 ? null : excerptOf(last) };
}

function cut(value: unknown): unknown {
  if (typeof value === 'string')
    return value.replace(REFERENCE, '…').slice(0, TEXT_MAX).toWellFormed();
  if (Array.isArray(value)) return value.slice(0, MEMBERS_MAX).map(cut);
  if (!isObject(value)) return value;
  const members = Object.entries(value).slice(0, MEMBERS_MAX);
  return Object.fromEntries(members.map(([name, member]) => [name, cut(member)]));
}
