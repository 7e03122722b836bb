/**
 * Digests that tie a summary to the text that it was made of. A program that keeps its own history
 * may change it at any time, so a request gets a summary only if it begins with that text.
 */
import { isObject } from '../base/json.ts';

/**
 * The metadata field of a summary that was made of a request, and not of the log: a HistoryPrefix,
 * and as `covered` the offset at which the next piece begins.
 */
export const SUMMARY_SOURCE = 'fastpaca_source';

/** Identifies the first `chars` characters of a history's text (models/summaries/sent-history.ts). */
export interface HistoryPrefix {
  readonly chars: number;
  readonly digest: string;
}

/** Any client can write metadata, so a malformed value counts as none. */
export function prefixIn(value: unknown): HistoryPrefix | undefined {
  if (!isObject(value)) return undefined;
  const { chars, digest } = value;
  const isCount = typeof chars === 'number' && Number.isSafeInteger(chars) && chars >= 0;
  return isCount && typeof digest === 'string' ? { chars, digest } : undefined;
}
