/** The answers of recall and read: passages whose JSON fits a budget of tokens. */
import { ApiError } from '../../../base/errors.ts';
import { speakerNamed } from '../../../base/roles.ts';
import type { Slice } from '../lines.ts';
import { TUNE, type Corpus, type Piece, type Ranked } from './corpus.ts';
import { cutBefore, textsOfSlice, type TextMessage } from './texts.ts';

/** Pieces that may fail to fit before an answer ends. */
const MISFITS_MAX = 8;
/** Characters below which a piece is not shortened further. */
const SHORTEST = 16;
const CUT = '…';

export interface Budget {
  readonly tokens: number;
  readonly count: (text: string) => number;
}

export interface Searched {
  readonly searched: { readonly contexts: number; readonly complete: boolean };
  /** Some contexts begin with copies of another's messages. */
  readonly hasForks: boolean;
}

export interface ReadOn extends Slice {
  readonly context: string;
  readonly fromSeq: number;
  readonly offset: number;
  /** The first message after the slice; null: there is none. */
  readonly nextSeq: number | null;
}

/** Neighbouring pieces. */
interface Passage {
  readonly score: number;
  pieces: readonly Span[];
  tokens: number;
}

type Span = Omit<Piece, 'matches'>;

/** Throws ApiError invalid_request if the budget has no room for a passage. */
export function recallAnswer(corpus: Corpus, { searched, hasForks }: Searched, budget: Budget) {
  const ranked = corpus.ranked();
  const passages: Passage[] = [];
  const passageAt = new Map<number, Passage>();
  const shown = new Set<string>();
  const tokensOf = (pieces: readonly Span[], score: number): number =>
    budget.count(JSON.stringify(passageOf(pieces, score))) + 1;
  let left = budget.tokens - budget.count(answerOf([], budget.tokens, { searched }));
  let misfits = 0;
  for (const { at, score } of ranked.best) {
    const piece = ranked.pieces[at] as Piece;
    const copy = copyKey(piece, hasForks);
    if (copy !== null && shown.has(copy)) continue;
    const joinable = (other: number) => {
      const passage = passageAt.get(other);
      return passage !== undefined &&
        passage.pieces.length < TUNE.PMAX &&
        score >= passage.score * TUNE.JOIN
        ? passage
        : undefined;
    };
    const before = joinable(at - 1);
    const passage = before ?? joinable(at + 1) ?? { score, pieces: [], tokens: 0 };
    const fits = (spans: readonly Span[]) =>
      tokensOf(spans, passage.score) - passage.tokens <= left;
    const span = passages.length === 0 ? shortened(piece, ranked, (one) => fits([one])) : piece;
    const pieces = before === undefined ? [span, ...passage.pieces] : [...passage.pieces, span];
    const tokens = tokensOf(pieces, passage.score);
    if (tokens - passage.tokens > left) {
      if (passages.length === 0) throw tooSmall(budget);
      if (++misfits === MISFITS_MAX) break;
      continue;
    }
    if (passage.tokens === 0) passages.push(passage);
    left -= tokens - passage.tokens;
    Object.assign(passage, { pieces, tokens });
    if (span === piece) passageAt.set(at, passage);
    if (copy !== null) shown.add(copy);
  }
  const all = passages.map(({ pieces, score }) => passageOf(pieces, score));
  return answerOf(all, budget.tokens - left, { searched });
}

/** Equal for the copies of a system prompt, and for those that forks have made. */
function copyKey({ message, start, end }: Span, hasForks: boolean): string | null {
  const isSystem = speakerNamed(message.role) === 'system';
  if (!isSystem && !hasForks) return null;
  return `${isSystem ? '' : message.inserted_at} ${message.text.slice(start, end)}`;
}

/** Takes the end with the lesser matches off a piece until it fits. */
function shortened(piece: Span, { weigh }: Ranked, fits: (span: Span) => boolean): Span {
  const { text } = piece.message;
  let span = piece;
  while (!fits(span) && span.end - span.start > SHORTEST) {
    const { start, end } = span;
    const step = (end - start) >> 2;
    const head = { ...span, end: cutBefore(text, end - step, step) };
    const tail = { ...span, start: cutBefore(text, start + step, step >> 1) };
    const isTailBetter = weigh(text.slice(tail.start, end)) > weigh(text.slice(start, head.end));
    span = isTailBetter ? tail : head;
  }
  return span;
}

/** Messages in their order, as many as fit; the first may be cut. Throws as `recallAnswer`. */
export function readAnswer(read: ReadOn, budget: Budget): string {
  const { context, fromSeq, offset, nextSeq } = read;
  const spans: Span[] = [];
  let next = nextSeq === null ? null : { from_seq: nextSeq, offset: 0 };
  const widest = { from_seq: Number.MAX_SAFE_INTEGER, offset: Number.MAX_SAFE_INTEGER };
  const frame = { context, from_seq: widest.from_seq, to_seq: widest.from_seq, messages: [] };
  let left = budget.tokens - budget.count(answerOf([frame], budget.tokens, { next: widest }));
  for (const message of textsOfSlice(read)) {
    const start = message.seq === fromSeq ? cutBefore(message.text, offset, 0) : 0;
    if (start === message.text.length) continue;
    const { span, tokens } = fitted({ context, message, start }, { ...budget, tokens: left });
    const isWhole = span.end === message.text.length;
    if (tokens > left && spans.length === 0) throw tooSmall(budget);
    const isShown = tokens <= left && (isWhole || spans.length === 0);
    if (isShown) spans.push(span);
    left -= tokens;
    if (isShown && isWhole) continue;
    next = { from_seq: message.seq, offset: isShown ? span.end : 0 };
    break;
  }
  const passages = spans.length === 0 ? [] : [passageOf(spans)];
  return answerOf(passages, budget.count(answerOf(passages, budget.tokens, { next })), { next });
}

/** The longest stretch from `start` that fits, about. */
function fitted(from: Omit<Span, 'end'>, budget: Budget): { span: Span; tokens: number } {
  const { message, start } = from;
  // Few tokens are longer, and a text may have megabytes.
  for (let length = Math.max(SHORTEST, budget.tokens * 8); ;) {
    const span = { ...from, end: cutBefore(message.text, start + length, length >> 3) };
    const tokens = budget.count(JSON.stringify(messageOf(span))) + 1;
    if (tokens <= budget.tokens || length === SHORTEST) return { span, tokens };
    const share = Math.min(0.9, budget.tokens / tokens);
    length = Math.max(SHORTEST, Math.floor((span.end - start) * share));
  }
}

function passageOf(pieces: readonly Span[], score?: number) {
  const messages = [...Map.groupBy(pieces, ({ message }) => message).values()].map((own) =>
    messageOf({ ...(own[0] as Span), end: (own.at(-1) as Span).end }),
  );
  return {
    context: pieces[0]?.context,
    from_seq: messages[0]?.seq,
    to_seq: messages.at(-1)?.seq,
    score: score === undefined ? undefined : Number(score.toPrecision(3)),
    messages,
  };
}

function messageOf({ message, start, end }: Span): TextMessage & { offset?: number } {
  const { length } = message.text;
  if (end - start === length) return message;
  const text = (start > 0 ? CUT : '') + message.text.slice(start, end) + (end < length ? CUT : '');
  return { ...message, text, offset: start };
}

function answerOf(passages: readonly object[], tokens: number, rest: object): string {
  return `${JSON.stringify({ passages, used_tokens: tokens, ...rest })}\n`;
}

function tooSmall({ tokens }: Budget): ApiError {
  const message = `budget_tokens is ${tokens}, which has no room for a passage. Raise it.`;
  return new ApiError('invalid_request', message, { path: 'budget_tokens' });
}
