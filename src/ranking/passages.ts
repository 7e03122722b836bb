/** The answers of recall and read: passages whose JSON fits a budget of tokens. */
import { ApiError } from '../base/errors.ts';
import { holds } from '../base/seq-ranges.ts';
import type { MeaningFields } from '../queries/index.ts';
import { cutBefore } from './word-ends.ts';
import { linesOf, seqOf, speakerOf, timeOf, type Slice } from './lines.ts';
import { Corpus, type Scanned } from './corpus.ts';
import { rank, type Hit, type Ranking } from './ranking.ts';
import { Terms } from './terms.ts';
import { textMessageOf, textOf, type Span, type TextMessage } from './texts.ts';

/** Pieces that may fail to fit before an answer ends. */
const MISFITS_MAX = 8;
/** Characters below which a piece is not shortened further. */
const SHORTEST = 16;
const CUT = '…';
/** Few tokens are longer, and a text may have megabytes. */
const TOKEN_LENGTH = 8;
/** Tokens of a message in an overview, with its fields: a few words, a sentence, a paragraph. */
const GLIMPSE_TOKENS = { min: 48, usual: 64, max: 256 };
/** Matches that take less of the budget are followed by the other conversations of their time. */
const FEW_MATCHES_SHARE = 1 / 2;
/** Some pieces are always nearer in meaning than others. They get only so much before an overview. */
const NEAR_SHARE = 1 / 4;
/** Anthropic and Gemini give results of tools the user's role. */
const TOOL_RESULT = /"(?:tool_result|functionResponse)"/;

export interface Budget {
  readonly tokens: number;
  readonly count: (text: string) => number;
}

interface Search extends Scanned {
  /** Null asks for an overview. */
  readonly question: string | null;
  /** Adds the matching words to each message. */
  readonly withMatches: boolean;
  /** Whether the logs are all of the scope, and whole. */
  readonly isAll: boolean;
  /** Leaves out the windows of the logs. Otherwise they come last. */
  readonly hidesWindows: boolean;
  readonly meaning?: MeaningFields | undefined;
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

/** Throws ApiError invalid_request for a question without words, or a budget that is too small. */
export function recallAnswer(search: Search, budget: Budget): string {
  const { question, range, withMatches, meaning } = search;
  if (question === null) return overviewAnswer(search, budget);
  const asked = new Terms(question);
  const terms = withMatches ? asked : undefined;
  const corpus = Corpus.search(search, asked);
  const searched = { ...corpus.searched, complete: corpus.searched.complete && search.isAll };
  const mayOutline = (range.since ?? range.until) !== null && !withMatches && searched.complete;
  const { hits, isByWords, weigh } = rank(corpus, asked);
  const counted = (spans: readonly Span[], score: number): Passage => {
    return {
      spans,
      score,
      tokens: budget.count(JSON.stringify(passageOf(spans, score, terms))) + 1,
    };
  };
  /** By the index of their best piece. */
  const passages = new Map<number, Passage>();
  let left = budget.tokens - budget.count(answerOf([], budget.tokens, { searched, ...meaning }));
  let misfits = 0;
  const hasRoom = (hit: Hit): boolean =>
    !mayOutline || isByWords(hit) || budget.tokens - left < budget.tokens * NEAR_SHARE;
  for (const hit of windowsLast(hits, corpus, search)) {
    if (!hasRoom(hit)) continue;
    const { at, score, span } = hit;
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
  if (passages.size === 0 && mayOutline) return overviewAnswer(search, budget);
  const all = [...passages.values()].map(({ spans, score }) => passageOf(spans, score, terms));
  const used = budget.tokens - left;
  if (!mayOutline || used >= budget.tokens * FEW_MATCHES_SHARE) {
    return answerOf(all, used, { searched, ...meaning });
  }
  const logs = search.logs.filter(({ context }) => !all.some((one) => one.context === context));
  const others = overviewOf({ ...search, logs }, { ...budget, tokens: left });
  return answerOf([...all, ...others.passages], used + others.tokens, {
    searched: { ...searched, complete: others.isComplete },
    ...meaning,
  });
}

function* windowsLast(hits: Iterable<Hit>, corpus: Corpus, search: Search): Generator<Hit> {
  const last: Hit[] = [];
  for (const hit of hits) {
    if (corpus.lineOf(hit.at).isInWindow) last.push(hit);
    else yield hit;
  }
  if (!search.hidesWindows) yield* last;
}

function overviewAnswer(search: Search, budget: Budget): string {
  const searched = { contexts: search.logs.length, complete: search.isAll };
  const empty = budget.count(answerOf([], budget.tokens, { searched, ...search.meaning }));
  const room = { ...budget, tokens: budget.tokens - empty };
  const { passages, tokens, isComplete } = overviewOf(search, room);
  if (passages.length === 0 && !isComplete) throw tooSmall(budget);
  searched.complete &&= isComplete;
  return answerOf(passages, empty + tokens, { searched, ...search.meaning });
}

/** One passage for each conversation, the newest first. They share the budget equally. */
function overviewOf({ logs, range, hidesWindows }: Search, budget: Budget) {
  const conversations = logs.flatMap(({ context, slices, window }) => {
    const lines = slices
      .toReversed()
      .flatMap((slice) => linesOf({ lines: slice, range }))
      .filter((line) => speakerOf(line) !== 'system')
      .filter((line) => !hidesWindows || !holds(window, seqOf(line)));
    return lines.length === 0 ? [] : { context, lines, time: Date.parse(timeOf(lines.at(-1)!)) };
  });
  const passages: object[] = [];
  let left = budget.tokens;
  for (const [i, { context, lines }] of conversations.sort((a, b) => b.time - a.time).entries()) {
    const frame = frameTokens(context, budget);
    const share = Math.max(GLIMPSE_TOKENS.min, left / (conversations.length - i) - frame);
    const spans = glimpsesOf(context, lines, { ...budget, tokens: Math.min(share, left - frame) });
    if (spans.length === 0) continue;
    const passage = passageOf(spans, 0);
    const tokens = budget.count(JSON.stringify(passage)) + 1;
    if (tokens > left) return { passages, tokens: budget.tokens - left, isComplete: false };
    passages.push(passage);
    left -= tokens;
  }
  return { passages, tokens: budget.tokens - left, isComplete: true };
}

/** The beginnings of all messages if they fit; else of the user's, evenly spread. */
function glimpsesOf(context: string, lines: readonly string[], budget: Budget): Span[] {
  const room = Math.max(1, Math.floor(budget.tokens / GLIMPSE_TOKENS.usual));
  const asked = lines.filter((line) => speakerOf(line) === 'user' && !TOOL_RESULT.test(line));
  const pool = lines.length > room && asked.length > 0 ? asked : lines;
  const count = Math.min(room, pool.length);
  const spans: Span[] = [];
  for (let i = 0, left = budget.tokens; i < count; i++) {
    const line = pool[Math.floor((i * pool.length) / count)]!;
    const message = textMessageOf(line, (length) => length > GLIMPSE_TOKENS.max * TOKEN_LENGTH + 1);
    if (message.text === '') continue;
    const share = Math.min(GLIMPSE_TOKENS.max, Math.floor(left / (count - i)));
    const { span, tokens } = fitted({ context, message, start: 0 }, { ...budget, tokens: share });
    spans.push(span);
    left -= tokens;
  }
  return spans;
}

/** At most the tokens of a passage without its messages. */
function frameTokens(context: string, { count }: Budget): number {
  return count(JSON.stringify({ context, from_seq: 1e9, to_seq: 1e9, score: 0, messages: [] })) + 1;
}

/** Takes the end with the lesser matches off a piece until it fits. */
export function shortened(
  piece: Span,
  weigh: Ranking['weigh'],
  fits: (span: Span) => boolean,
): Span {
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
  const empty = budget.count(answerOf([], budget.tokens, { next: widest }));
  let left = budget.tokens - empty - frameTokens(context, budget);
  for (const line of linesOf(read)) {
    const message = textMessageOf(
      line,
      (length) => length > offset + budget.tokens * TOKEN_LENGTH + 2,
    );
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
  for (let length = Math.max(SHORTEST, budget.tokens * TOKEN_LENGTH); ;) {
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
  const message = `budget_tokens is ${tokens}, which is too small for a passage. Raise it.`;
  return new ApiError('invalid_request', message, { path: 'budget_tokens' });
}
