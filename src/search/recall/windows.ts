/** The window of the model that calls a tool. Few callers name its context, so it is inferred. */
import { rangesOf, type SeqRanges } from '../../base/seq-ranges.ts';
import type { ReadVerb } from '../../queries/index.ts';
import { partsOf, speakerOf, timeOf, isRecallCall } from '../../ranking/index.ts';

/** The contexts that changed last are examined. An older last message awaits no answer. */
const CANDIDATES_MAX = 4;
const WAITING_MS_MAX = 10 * 60 * 1000;
const QUESTION_MARK = /[?？؟]\s*"\s*[,}]/;
const LAST = { verb: 'tail', offset: 0, limit: 1, withStandIns: true } as const;
const NOW = { budgetTokens: null, full: false, ifVersion: null, atVersion: null };
const EXPLAIN = { verb: 'explain', query: { ...NOW, fromSeq: 1, limit: 1, fold: true } } as const;

/** Null for a context that is gone. */
type Read = (id: string, verb: ReadVerb) => Promise<string | null>;

/**
 * `ids`: of the scope, the newest first. Without `isCertain`, the windows may be another caller's,
 * or end with a note that nobody will answer.
 */
export async function windowsOf(ids: readonly string[], current: string | null, read: Read) {
  const candidates = current === null ? ids.slice(0, CANDIDATES_MAX) : [];
  const states = await Promise.all(candidates.map((id) => stateOf(id, read)));
  // An older question may have been left without an answer.
  const isNewestLikely = states[0] === 'waiting' && !states.includes('answering');
  const isLikely = (i: number): boolean =>
    states[i] === 'answering' || states[i] === 'asked' || (i === 0 && isNewestLikely);
  const likely = ids.filter((id, i) => id === current || isLikely(i));
  const windows = new Map<string, SeqRanges>();
  for (const id of likely) {
    const { messages = [] } = JSON.parse((await read(id, EXPLAIN)) ?? '{}') as {
      messages?: { seq: number; state: string }[];
    };
    // The model lacks a part of a message that is stripped.
    windows.set(id, rangesOf(messages.flatMap(({ seq, state }) => (state === 'in' ? seq : []))));
  }
  return { windows, isCertain: likely.length === 1 && !isNewestLikely };
}

async function stateOf(id: string, read: Read) {
  const [drafts, line] = await Promise.all([read(id, { verb: 'drafts' }), read(id, LAST)]);
  if (drafts?.includes('"draft":')) return 'answering';
  if (line === null || !(Date.now() - Date.parse(timeOf(line)) < WAITING_MS_MAX)) return 'idle';
  const [speaker, parts] = [speakerOf(line), partsOf(line)];
  if (speaker === 'assistant') return isRecallCall(parts) ? 'answering' : 'idle';
  return speaker === 'user' && QUESTION_MARK.test(parts) ? 'asked' : 'waiting';
}
