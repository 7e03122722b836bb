/** Finds out what the store does with a kind of part, by appending it and reading windows. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Provider } from '../../../src/providers/index.ts';
import { add, appended } from './appended.ts';

/** What another provider gets. The part's own provider gets it back, unless it is `unsent`. */
export type Fate =
  /** A call together with its result. */
  | 'step'
  | 'text'
  /** The file, or a note in its place. */
  | 'file'
  /** The part's JSON as text, because no reader translates it. */
  | 'json'
  /** Nothing. */
  | 'private'
  | 'unsent'
  /** It also outlives cuts. */
  | 'directive';

export const WORDS = 'WORDS';
/** A file of no known type. */
export const BYTES = 'QUJDREVGR0g=';
export const PNG = 'iVBORw0KGgoAAAANSUhEUg==';

/** The role of the part's message, its fate, and its fields. A result also names its call. */
export type Row<Fields, Kind> = readonly [role: string, fate: Fate, fields: Fields, call?: Kind];

/** A row for each `type` of a union, so that a new type does not compile. */
export type ByType<Union extends { type?: string | null | undefined }> = {
  readonly [Part in Union as NonNullable<Part['type']>]: Row<
    Sample<Part>,
    NonNullable<Union['type']>
  >;
};

/** Some fields of a part. The package's types check only their names. */
export type Sample<T> = T extends object ? { readonly [Name in keyof T]?: unknown } : T;

type Rows = Readonly<Record<string, Row<unknown, string>>>;

interface Layout {
  readonly provider: Provider;
  /** Its parts have a member for their kind, and no `type`. */
  readonly isKeyed?: true;
  /** The result of its calls, if that is a message and no part. */
  readonly result?: object;
  /** Kinds that return under another name, and a text that shows them then. */
  readonly shownAs?: Readonly<Record<string, string>>;
}

export function describeFates(name: string, layout: Layout, rows: Rows): void {
  describe(name, () => {
    for (const [kind, [, fate]] of Object.entries(rows))
      it(`${kind}: ${fate}`, () => assert.equal(fateOf(kind, layout, rows), fate));
  });
}

function fateOf(kind: string, { provider, isKeyed, shownAs, result }: Layout, rows: Rows): string {
  const messages = kindsWith(kind, rows).map((each) => {
    const [role, , fields] = rows[each] ?? assert.fail(each);
    return { role, parts: [isKeyed ? { [each]: fields } : { type: each, ...(fields as object) }] };
  });
  const store = appended([{ role: 'user', content: 'Begin.' }], { tokenBudget: 2000 });
  // Reasoning is sent only with the output that it led to.
  const results = result !== undefined && rows[kind]?.[1] === 'step' ? [result] : [];
  add(store, ...messages, ...results, { role: 'assistant', content: 'Done.' });
  add(store, { role: 'user', content: 'Go on.' });
  const sign = shownAs?.[kind] ?? (isKeyed ? `"${kind}":` : `"type":"${kind}"`);
  const isReturned = () => JSON.stringify(store.request(provider).messages).includes(sign);
  const other = provider === 'gemini' ? 'bedrock' : 'gemini';
  const translated = translationIn(JSON.stringify(store.request(other).messages), kind);
  if (!isReturned()) return translated === 'private' ? 'unsent' : `not returned, ${translated}`;
  for (let i = 0; i < 6; i++)
    add(store, { role: 'assistant', content: 'x'.repeat(900) }, { role: 'user', content: 'More.' });
  return store.window().some(({ seq }) => seq === 2) ? 'directive' : translated;
}

/** A call is followed by the first of its results. */
function kindsWith(kind: string, rows: Rows): string[] {
  const call = rows[kind]?.[3];
  if (call !== undefined) return [call, kind];
  return [kind, ...Object.keys(rows).filter((each) => rows[each]?.[3] === kind)].slice(0, 2);
}

function translationIn(request: string, kind: string): string {
  if (/without its call|No result was recorded/.test(request)) return 'half a step';
  if (/"(?:functionCall|toolUse)"/.test(request)) return 'step';
  if (request.includes(`\\"${kind}\\"`)) return 'json';
  if ([PNG, BYTES, 'not shown'].some((sign) => request.includes(sign))) return 'file';
  return request.includes(WORDS) ? 'text' : 'private';
}
