/** Finds the answer that each reported model call has led to, or the place where it failed. Has no IO. */
import type { Costs, Message } from '../../sdk/src/client/types.ts';
import { speakerNamed } from '../../src/messages/roles.ts';

type Call = Costs['calls'][number];

/** Ids of the server's own calls that write no answer (src/models). */
const ASIDE = /^(summary|gateway-aside)-/;
/** A report without a version may follow its answer by so much, and then counts for a later one. */
const LATE_MS = 1000;

/** By seq. `contents`: of consecutive messages, with those before edits. */
export function callsByAnswer(calls: readonly Call[], contents: readonly Message[]) {
  const ordered = contents.toSorted((a, b) => a.version - b.version);
  const answers = ordered.filter(isAnswer);
  const seqOf = ({ id = '', version, at }: Call): number | undefined => {
    const distance = (message?: Message): number =>
      message
        ? Math.abs(Date.parse(message.edited_at ?? message.inserted_at) - Date.parse(at))
        : Infinity;
    const next = answers.find((answer) => answer.version > version);
    const last = ordered.findLast((message) => message.version <= version);
    const isLate = last && isAnswer(last) && distance(last) < Math.min(LATE_MS, distance(next));
    if (ASIDE.test(id)) return undefined;
    return (answers.find((answer) => answer.id === id) ?? (isLate ? last : next))?.seq;
  };
  return Map.groupBy(
    calls.filter((one) => !hasFailed(one) || answers.some(({ id }) => id === one.id)),
    seqOf,
  );
}

/** By the seq of the newest message at the time of the call; 0 if there was none. `lastSeq`: of the log. */
export function failuresBySeq(
  calls: readonly Call[],
  contents: readonly Message[],
  lastSeq: number,
) {
  const last = contents.at(-1);
  // A later call may follow messages that are not loaded.
  const until = (last?.seq ?? 0) === lastSeq ? Infinity : (last?.version ?? -1);
  const seqOf = ({ version }: Call): number =>
    contents.findLast((message) => message.version <= version)?.seq ?? (contents[0]?.seq ?? 1) - 1;
  return Map.groupBy(
    calls.filter((one) => hasFailed(one) && one.version <= until),
    seqOf,
  );
}

/** Also if it was stopped before its first token, as by a program that gave up waiting. */
export function hasFailed({
  status,
  first_token_ms: ms,
}: Pick<Call, 'status' | 'first_token_ms'>): boolean {
  return status === 'failed' || status === 'lost' || (status === 'stopped' && ms === null);
}

function isAnswer({ role }: Message): boolean {
  return speakerNamed(role) === 'assistant';
}
