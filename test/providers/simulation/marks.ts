/** Compares a window that has cache marks with the same window without them. */
import assert from 'node:assert/strict';
import type { WindowQuery } from '../../../src/queries/queries.ts';
import { isFields, type Value } from '../rules/json.ts';
import type { Store } from './store.ts';

const MARK = /^(cache_control|cacheControl|prompt_cache_(key|breakpoint)|promptCacheBreakpoint)$/;

/** Without marks, and with a string for one plain text. Keeps the order of keys. */
export function unmarked(json: string): string {
  const reviver = (name: string, value: Value): Value => {
    if (MARK.test(name)) return undefined;
    if (name === 'system' && isFields(value)) return value['content'];
    const isOptions = ['providerOptions', 'anthropic', 'openai'].includes(name);
    if (isOptions && JSON.stringify(value) === '{}') return undefined;
    if (Array.isArray(value)) value = value.filter((block) => block?.cachePoint === undefined);
    const only = name === 'content' && Array.isArray(value) && value.length === 1 ? value[0] : {};
    return Object.keys(only).join() === 'type,text' ? only.text : value;
  };
  return JSON.stringify(JSON.parse(json, reviver));
}

/** Returns the number of marks. */
export function assertOnlyMarksDiffer(store: Store, query: Partial<WindowQuery>): number {
  const plain = store.text({ ...query, cacheTtl: undefined });
  const marked = store.text(query);
  assert.equal(unmarked(marked), unmarked(plain));
  assert.equal(
    store.text({ ...query, atVersion: store.version, revision: store.rows.head.configRevision }),
    marked,
  );
  assert.equal(store.text({ ...query, cacheTtl: undefined }), plain);
  const marks = marked.match(/"(ephemeral|cachePoint|prompt_cache_breakpoint)"/g)?.length ?? 0;
  assert.ok(marks <= 3, 'one mark is left for the caller');
  return marks;
}
