/**
 * Guesses which of the user's messages are really outputs of an agent's tools. All others may be
 * tasks. The guess only decides which messages a cut keeps longest (must-keep.ts).
 *
 *   named        "Observation: …", "Result of step 3: …", of any length
 *   labelled     all that begin with the word of most long messages. A long one without it may
 *                be a task
 *   unlabelled   no such word, and most messages are long
 *   files        an agent with tool calls gets its outputs as results, except for screenshots
 *
 * A message that begins like the first task is another one of its kind, and no output.
 * Apply reads these rules, so a change of them needs a new command format.
 */
import { asObject } from '../base/json.ts';

const SHORT_TOKENS = 100;
const NAMED =
  /^\W{0,2}(?:observation|output|result|error|std(?:out|err)|exit code|traceback|returncode|tool[ _](?:response|result|output))\b[^\n]{0,30}?[:>\]]/i;
const NAMED_LABEL = 'an output';
/** Three characters, and the rest of their word. */
const LABEL = /^.{0,2}(?:\p{L}+|.)/su;
/** The characters of a text that the guess reads. */
const OPENING_CHARS = 64;

export interface Asked {
  readonly tokens: number;
  /** The message has tool results as well as the user's text. */
  readonly isRemark: boolean;
  /** Its first text; undefined if it has only files. */
  readonly opening: string | undefined;
}

interface Conversation {
  /** The first task. Undefined if a cut has dropped it. */
  readonly first: Asked | undefined;
  readonly hasTools: boolean;
}

/** The first text of a message's parts. */
export function openingOf(parts: readonly unknown[]): string | undefined {
  const texts = parts.map((part) => asObject(part)['text']);
  return texts.filter((text) => typeof text === 'string').find((text) => text.trim() !== '');
}

/** `later`: the user's messages after the first answer. */
export function guessOutputs<T extends Asked>(
  later: readonly T[],
  { first, hasTools }: Conversation,
): ReadonlySet<T> {
  const taskLabel = first?.opening === undefined ? undefined : labelOf(first.opening);
  const files = later.filter(({ opening, isRemark }) => opening === undefined && !isRemark);
  if (hasTools) return new Set(files);
  const texts = later.flatMap((message) =>
    message.opening === undefined ? [] : { message, label: labelOf(message.opening) },
  );
  const others = texts.filter(({ label }) => label !== taskLabel);
  const long = others.filter(
    ({ message, label }) => label === NAMED_LABEL || message.tokens > SHORT_TOKENS,
  );
  const [prevailing] =
    [...Map.groupBy(long, ({ label }) => label)].find(
      ([, alike]) => alike.length > 1 && 2 * alike.length > long.length,
    ) ?? [];
  // Short messages before the oldest long one do not count: in a window they outlast the outputs.
  const since = later.length - later.findIndex((message) => message === long[0]?.message);
  const unlabelled = prevailing === undefined && 2 * long.length > since ? long : [];
  const labelled = others.filter(({ label }) => label === NAMED_LABEL || label === prevailing);
  return new Set([...files, ...[...labelled, ...unlabelled].map(({ message }) => message)]);
}

/** Numbers are normalised, so that "1. …" and "2. …" have the same label. */
function labelOf(opening: string): string {
  const text = opening.trimStart().slice(0, OPENING_CHARS);
  return NAMED.test(text) ? NAMED_LABEL : (LABEL.exec(text.replaceAll(/\d+/g, '0'))?.[0] ?? '');
}
