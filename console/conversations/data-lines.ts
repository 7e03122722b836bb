/** Tool data as indented lines of names and values, without the quotes and escapes of JSON. */
import { parsed } from './message-parts.ts';

/** JSON in a string may have any depth. */
const DEPTH_MAX = 16;
/** Lists of plain values up to this length share a line. */
const LINE_MAX = 60;
const BULLET = '•';

export interface DataLine {
  readonly depth: number;
  /** Name of a field with its colon, or the bullets of list items, or both. */
  readonly label: string;
  readonly text: string;
}

export function linesOf(data: unknown): DataLine[] {
  const lines: DataLine[] = [];
  // Bullets of the items that begin with the next line.
  let bullets: { depth: number; label: string } | null = null;
  const push = (depth: number, name: string, text: string): void => {
    const label = `${bullets?.label ?? ''}${name}`.trimEnd();
    lines.push({ depth: bullets?.depth ?? depth, label, text });
    bullets = null;
  };
  const visit = (given: unknown, depth: number, name: string): void => {
    const value = typeof given === 'string' ? parsed(given) : given;
    const text = depth > DEPTH_MAX ? '…' : shortText(value);
    if (text !== null) return push(depth, name, text);
    if (name !== '') push(depth, name, '');
    const inner = name === '' ? depth : depth + 1;
    if (Array.isArray(value)) {
      for (const item of value) {
        bullets = { depth: bullets?.depth ?? inner, label: `${bullets?.label ?? ''}${BULLET} ` };
        visit(item, inner + 1, '');
      }
    } else {
      for (const [key, field] of Object.entries(value as object)) visit(field, inner, `${key}:`);
    }
  };
  visit(data, 0, '');
  return lines;
}

/** Null for a value that needs lines of its own. */
function shortText(value: unknown): string | null {
  if (typeof value !== 'object' || value === null) return String(value);
  if (Object.keys(value).length === 0) return '(none)';
  if (!Array.isArray(value)) return null;
  // Commas must separate the items and nothing else.
  const isWord = (item: unknown): boolean =>
    typeof item !== 'object' && /^[^,\n[{]+$/.test(String(item));
  const text = value.every(isWord) ? value.join(', ') : null;
  return text !== null && text.length <= LINE_MAX ? text : null;
}
