/**
 * Parser of environment files. It accepts what Node, Docker, systemd and shells agree on, and
 * reports the rest by line. `util.parseEnv` and dotenv skip such lines without a word.
 */
import { decodeText } from './text-files.ts';

export interface Assignment {
  readonly line: number;
  /** As written. */
  readonly name: string;
  readonly value: string;
  /** Why the value cannot be used; it follows the name in a sentence. */
  readonly fault: string | null;
}

export interface EnvFile {
  readonly assignments: readonly Assignment[];
  /** Lines that are neither an assignment nor a comment. They may hold secrets. */
  readonly others: readonly { readonly line: number; readonly text: string }[];
}

interface Value extends Pick<Assignment, 'value' | 'fault'> {
  /** Lines that the value takes after its first one. */
  readonly moreLines: number;
}

const ASSIGNMENT = /^(?:export\s+)?([\w.-]+)\s*=(.*)$/s;
const COMMENT = /^(?:[#;]|$)/;
const SUBSTITUTION = /\$\{\w{1,128}[}:-]|^\$\(.*\)|^\$[A-Z_]+(?:\/|$)/;
/** Of one quoted value: space for a chain of certificates. */
const VALUE_LINES_MAX = 1000;

/** `isSetting`: names that an unclosed quote above them must not hide. */
export function parseEnvFile(bytes: Uint8Array, isSetting: (name: string) => boolean): EnvFile {
  // trim() also removes the byte order marks of files that were joined.
  const lines = decodeText(bytes)
    .split(/\r\n?|\n/)
    .map((line) => line.trim());
  const assignments: Assignment[] = [];
  const others: { line: number; text: string }[] = [];
  for (let at = 0; at < lines.length; at++) {
    const text = lines[at] ?? '';
    if (COMMENT.test(text)) continue;
    const [, name, rest = ''] = ASSIGNMENT.exec(text) ?? [];
    if (name === undefined) {
      others.push({ line: at + 1, text });
      continue;
    }
    const next = lines.slice(at + 1, at + VALUE_LINES_MAX);
    const { moreLines, ...value } = /^\s*["'`]/.test(rest)
      ? quotedValue([rest.trimStart(), ...next], isSetting)
      : plainValue(rest, next);
    assignments.push({ line: at + 1, name, ...value });
    at += moreLines;
  }
  return { assignments, others };
}

function quotedValue(lines: readonly string[], isSetting: (name: string) => boolean): Value {
  const quote = lines[0]?.[0] ?? '';
  for (const [at, line] of lines.entries()) {
    if (at > 0 && isSetting(ASSIGNMENT.exec(line)?.[1] ?? '')) break;
    const end = closingQuote(line, quote, at === 0 ? 1 : 0);
    if (end === -1) continue;
    const value = [...lines.slice(0, at), line.slice(0, end)].join('\n').slice(1);
    const isLast = /^\s*(?:#|$)/.test(line.slice(end + 1));
    const fault = isLast ? faultOf(value, quote) : 'has text after its closing quote; remove it';
    return { value, fault, moreLines: at };
  }
  return { value: '', fault: `lacks its closing quote (${quote})`, moreLines: 0 };
}

function closingQuote(line: string, quote: string, from: number): number {
  let end = line.indexOf(quote, from);
  while (quote === '"' && line[end - 1] === '\\') end = line.indexOf(quote, end + 1);
  return end;
}

function plainValue(first: string, next: readonly string[]): Value {
  let text = first;
  let moreLines = 0;
  // A backslash continues a line, but it also ends a folder on Windows.
  for (const line of next) {
    if (!text.endsWith('\\') || COMMENT.test(line) || ASSIGNMENT.test(line)) break;
    text = text.slice(0, -1) + line;
    moreLines++;
  }
  const value = text.replace(/\s#.*/s, '').trim();
  return { value, fault: faultOf(value, ''), moreLines };
}

function faultOf(value: string, quote: string): string | null {
  if (value.includes('\ufffd') || value.includes('\0'))
    return 'is not UTF-8; save the file as UTF-8';
  if (quote === "'") return null;
  if (quote === '' && value.includes('#')) {
    return 'has a # that may begin a comment; put the value in single quotes, or a space before the comment';
  }
  if (quote === '"' && value.includes('\\"'))
    return 'has an escaped quote; put the value in single quotes';
  return SUBSTITUTION.test(value)
    ? 'refers to a variable or command, which is not expanded; write the value itself, in single quotes'
    : null;
}
