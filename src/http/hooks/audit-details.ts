/** The `details` of an audit line from its URL and its result. Those of the body are in src/ingest. */
import type { FastifyRequest } from 'fastify';
import { FILTERS_MAX } from '../../base/constants.ts';

/** Of text that the client chose. A context id has at most as many characters. */
const TEXT_MAX = 256;
/** Flags and numbers of the query. No valid one is longer. */
const QUERY = [
  'purge',
  'keep_id',
  'family',
  'erase',
  'from_seq',
  'to_seq',
  'at_version',
  'if_version',
];
const NUMBER_MAX = 20;

export function clip(value: unknown): string | undefined {
  return value === undefined ? undefined : String(value).slice(0, TEXT_MAX);
}

/** Parameters that change what a call destroys or hands out, as strings. */
export function urlDetails(request: FastifyRequest): Record<string, unknown> {
  const { id: _id, ...params } = request.params as Record<string, string>;
  const query = request.query as Record<string, unknown>;
  const filters = filtersOf(query).slice(0, FILTERS_MAX);
  const selectors = ['prefix', 'user'].map((name) => [name, query[name] || null]);
  const texts = [...Object.entries(params), ...selectors, ...filters];
  const shown = (entries: readonly (readonly unknown[])[], length: number) =>
    entries
      .filter(([, value]) => value != null && value !== false)
      .map(([name, value]) => [clip(name), String(value).slice(0, length)]);
  const numbers = QUERY.map((name) => [name, query[name]]);
  return Object.fromEntries([...shown(texts, TEXT_MAX), ...shown(numbers, NUMBER_MAX)]);
}

/** The range of a write's messages. Those of an upsert can be in any order. */
export function seqDetails(seqs: readonly number[]): object {
  if (seqs.length === 0) return {};
  return { seq: Math.min(...seqs), ...(seqs.length > 1 && { last_seq: Math.max(...seqs) }) };
}

/** Validation collects the filters in a map. A request that was refused before has none. */
function filtersOf(query: Record<string, unknown>): (readonly [string, unknown])[] {
  const filters = query['metadata.KEY'];
  if (!(filters instanceof Map)) return [];
  return [...filters].map(([key, value]) => [`metadata.${key}`, value]);
}
