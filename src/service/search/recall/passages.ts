/** The answers of recall and read: passages whose JSON fits a budget of tokens. */
import { ApiError } from '../../../base/errors.ts';
import { linesOf, type Slice } from '../lines.ts';
import type { Corpus } from './corpus.ts';
import { textOf, type Span } from './pieces.ts';
import { rank, type Ranking } from './ranking.ts';
import type { Terms } from './terms.ts';
import { cutBefore, textMessageOf, type TextMessage } from './texts.ts';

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
  /** Adds the matching words to each message. */
  readonly withMatches: boolean;
  readonly hasRange: boolean;
}

export interface ReadOn extends Slice {
  readonly context: string;
  readonly fromSeq: number;
  readonly offset: number;
  /** The first message after the slice; null: there is none. */
  readonly nextSeq: number | null;
}

interface Passage {
  readonly score: number;
  /** Neighbours, in their order. */
  readonly spans: readonly Span[];
  readonly tokens: number;
}

/** Throws ApiError invalid_request if the budget has no room for a passage. */
export function recallAnswer(corpus: Corpus, scan: Searched, budget: Budget): string {
  const { searched, withMatches, hasRange } = scan;
  const terms = withMatches ? corpus.terms : undefined;
  const { hits, weigh } = rank(corpus, hasRange && !withMatches);
  const counted = (spans: readonly Span[], score: number): Passage => {
    return {
      spans,
      score,
      tokens: budget.count(JSON.stringify(passageOf(spans, score, terms))) + 1,
    };
  };
  /** By the position of their best piece. */
  const passages = new Map<number, Passage>();
  let left = budget.tokens - budget.count(answerOf([], budget.tokens, { searched }));
  let misfits = 0;
  for (const { at, score, span } of hits) {
    const home = [at - 1, at + 1].find((other) => passages.get(other)?.spans.length === 1) ?? at;
    const old = passages.get(home) ?? { spans: [], score, tokens: 0 };
    const passage = counted(home < at ? [...old.spans, span] : [span, ...old.spans], old.score);
    if (passage.tokens - old.tokens <= left) {
      passages.set(home, passage);
      left -= passage.tokens - old.tokens;
    } else if (passages.size === 0) {
      const only = counted(
        [shortened(span, weigh, (one) => counted([one], score).tokens <= left)],
        score,
      );
      if (only.tokens > left) throw tooSmall(budget);
      passages.set(at, only);
      left -= only.tokens;
      break;
    } else if (++misfits === MISFITS_MAX) break;
  }
  const all = [...passages.values()].map(({ spans, score }) => passageOf(spans, score, terms));
  return answerOf(all, budget.tokens - left, { searched });
}

/** Takes the end with the lesser matches off a piece until it fits. */
function shortened(piece: Span, weigh: Ranking['weigh'], fits: (span: Span) => boolean): Span {
  const { text } = piece.message;
  let span = piece;
  while (!fits(span) && span.end - span.start > SHORTEST) {
    const { start, end } = span;
    const step = (end - start) >> 2;
    const head = { ...span, end: cutBefore(text, end - step, step) };
    const tail = { ...span, start: cutBefore(text, start + step, step >> 1) };
    span = weigh(textOf(tail)) > weigh(textOf(head)) ? tail : head;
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
  for (const line of linesOf(read)) {
    const message = textMessageOf(line);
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
    const tokens = budget.count(JSON.stringify(shownOf(span))) + 1;
    if (tokens <= budget.tokens || length === SHORTEST) return { span, tokens };
    const share = Math.min(0.9, budget.tokens / tokens);
    length = Math.max(SHORTEST, Math.floor((span.end - start) * share));
  }
}

function passageOf(spans: readonly Span[], score?: number, terms?: Terms) {
  const messages = [...Map.groupBy(spans, ({ message }) => message).values()].map((own) => {
    const span = { ...(own[0] as Span), end: (own.at(-1) as Span).end };
    return { ...shownOf(span), matches: terms?.spelledIn(textOf(span)) };
  });
  return {
    context: spans[0]?.context,
    from_seq: messages[0]?.seq,
    to_seq: messages.at(-1)?.seq,
    score: score === undefined ? undefined : Number(score.toPrecision(3)),
    messages,
  };
}

function shownOf(span: Span): TextMessage & { offset?: number } {
  const { message, start, end } = span;
  if (end - start === message.text.length) return message;
  const text = (start > 0 ? CUT : '') + textOf(span) + (end < message.text.length ? CUT : '');
  return { ...message, text, offset: start };
}

function answerOf(passages: readonly object[], tokens: number, rest: object): string {
  return `${JSON.stringify({ passages, used_tokens: tokens, ...rest })}\n`;
}

function tooSmall({ tokens }: Budget): ApiError {
  const message = `budget_tokens is ${tokens}, which has no room for a passage. Raise it.`;
  return new ApiError('invalid_request', message, { path: 'budget_tokens' });
}
