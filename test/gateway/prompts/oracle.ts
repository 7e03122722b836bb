/** The properties of every prompt that a model answers. */
import assert from 'node:assert/strict';
import type { Piece } from './wire.ts';

/** Each text, call and changed tool has such a label, which no other has. */
const LABEL = /\b(?:text|call|tool)_\d+\b/g;
/** A cut may shorten a result in place of dropping it. */
const SHORTENED = /\d+ characters not shown/g;

/** The program's knowledge when it sends a request. */
export interface Expected {
  /** Labels of the texts and results that follow the request's last answer. */
  readonly unanswered: readonly string[];
  /** Calls that had no outcome before this request. */
  readonly openCalls: readonly string[];
  /** The tools that directives have added or removed. */
  readonly changedTools: readonly string[];
  readonly effort: string | undefined;
  /** The labels of the whole conversation. */
  readonly all: ReadonlySet<string>;
}

export function labelsIn(text: string): string[] {
  return text.match(LABEL) ?? [];
}

const textOf = (prompt: readonly Piece[]) => prompt.map(({ json }) => json).join('\n');
const lacking = (labels: Iterable<string>, prompt: readonly Piece[]) => [
  ...new Set(labels).difference(new Set(labelsIn(textOf(prompt)))),
];

export function assertComplete(prompt: readonly Piece[], expected: Expected): void {
  const end = prompt.slice(prompt.findLastIndex(({ isAnswer }) => isAnswer) + 1);
  const unanswered = lacking(expected.unanswered, end);
  assert.ok(unanswered.length === 0, `the end of the prompt lacks new messages: ${unanswered}`);
  const calls = new Set(prompt.flatMap((piece) => piece.calls));
  for (const id of expected.openCalls) assert.ok(calls.has(id), `an open call is missing: ${id}`);
  for (const { answers: id } of prompt)
    assert.ok(id === undefined || calls.has(id), `a result lacks its call: ${id}`);
  const tools = lacking(expected.changedTools, prompt);
  assert.ok(tools.length === 0, `a directive is missing: ${tools}`);
  const effort = prompt.findLast((piece) => piece.effort !== undefined)?.effort;
  assert.ok(effort === expected.effort, `the effort is wrong: ${effort}, not ${expected.effort}`);
}

/** A discarded answer must not return, and a retry must not double its question. */
export function assertNothingAdded(prompt: readonly Piece[], { all }: Expected): void {
  const labels = labelsIn(textOf(prompt));
  const added = labels.filter(
    (label, i) => !all.has(label) || (label.startsWith('text') && labels.indexOf(label) < i),
  );
  assert.ok(added.length === 0, `the prompt has discarded or repeated messages: ${added}`);
}

export function isWhole(prompt: readonly Piece[], { all }: Expected): boolean {
  return lacking(all, prompt).length === 0;
}

/** Whether a message that both requests had is in only one prompt, or is shortened in another way. */
export function isCutBetween(
  before: { readonly prompt: readonly Piece[]; readonly expected: Expected },
  prompt: readonly Piece[],
): boolean {
  const stateOf = (pieces: readonly Piece[]) => [
    lacking(before.expected.all, pieces),
    textOf(pieces).match(SHORTENED),
  ];
  // Changes of the effort have no label, and a cut may drop nothing else.
  const efforts = (pieces: readonly Piece[]) => pieces.filter(({ effort }) => effort).length;
  if (efforts(prompt) < efforts(before.prompt)) return true;
  return JSON.stringify(stateOf(before.prompt)) !== JSON.stringify(stateOf(prompt));
}

export function assertBeginsWith(prompt: readonly Piece[], previous: readonly Piece[]): void {
  const at = previous.findIndex(({ json }, i) => json !== prompt[i]?.json);
  const [was, is] = [previous, prompt].map((pieces) => pieces[at]?.json.slice(0, 200));
  assert.ok(at === -1, `the past has changed without a cut: piece ${at} was ${was}, and is ${is}`);
}
