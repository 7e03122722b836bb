/**
 * Has the upstream write one piece of a summary, and learns how much its model takes.
 *
 * An answer that is cut off, or loses much of the last summary, is asked for once more. If both
 * fail, the last summary stays, and in the end gets excerpts of the new messages.
 */
import { ApiError, stopping } from '../../base/errors.ts';
import { LruCache } from '../../base/lru-cache.ts';
import { within } from '../../base/pause.ts';
import { headOf, lengthFor, MARK_TOKENS, promptOf } from '../../service/index.ts';
import type { Density, Piece } from '../../service/index.ts';
import { brokenOff, CallMeter, completed, refused } from '../call-meter.ts';
import { listModels } from '../model-list.ts';
import { OpenCall, type CallParts } from '../open-call.ts';
import { persist } from '../persist.ts';
import { SHRINK, withoutQuotes } from '../refusal.ts';
import { SUMMARY_APIS, type Completion, type SummaryRequest } from './summary-apis.ts';
import { losesMuch, withExcerpts } from './summary-check.ts';
import { SummaryFaults } from './summary-faults.ts';
import type { SummaryRouter } from './summary-router.ts';
import { UpstreamError, type Upstream } from '../upstream.ts';

/** Bounds of a call in counted tokens. Half is for new messages, and a quarter for each summary. */
const [CALL_TOKENS_MIN, CALL_TOKENS_MAX] = [512, 32_000];
const INSTRUCTION_TOKENS = 180;
/** One text that is dense in tokens must not keep all later pieces small. */
const LIMITS_MS = 3_600_000;
const LIMITS_MAX = 10_000;
const THINKING_TOKENS_MAX = 8192;
/** Share of the first length that is asked for after an answer was cut off. */
const SHORTER = 0.6;
/** Bounds of the share of a summary that excerpts take. */
const [EXCERPTS_MIN, EXCERPTS_MAX] = [0.15, 0.4];
/** Share of a summary that the start of an answer may take, if that was cut off. */
const HEAD_SHARE = 0.65;
/** Ollama silently drops the start of a prompt that is too long, and counts only the rest. */
const READ_TOKENS_MIN = 1024;
/** Values of finish_reason after which the text is a fragment. It would replace the whole summary. */
const BROKEN_OFF = ['content_filter', 'refusal', 'error', 'abort', 'insufficient_system_resource'];
/** Some templates open the thoughts in the prompt. A tag within a line may be a quotation. */
const THOUGHTS = /^\s*<think>.*?(?:<\/think>|$)|^(?:(?!<think>).)*?\n<\/think>\n/s;
const LAST_RECORDS_MS = 500;
const CLIENT = () => 'summaries';

/** Facts about a model that its refusals and answers have shown. */
interface Limits {
  readonly expiresAt: number;
  readonly callTokens: number;
  /** OpenAI's newer models refuse the first, and many servers do not know the second. */
  readonly field: 'max_tokens' | 'max_completion_tokens';
  readonly thinks: boolean;
}
const FIRST_LIMITS: Limits = {
  expiresAt: 0,
  callTokens: CALL_TOKENS_MAX,
  field: 'max_tokens',
  thinks: false,
};

const FAULTS = {
  cutOff: {
    hint: 'Your last answer was too long and was cut off. Be much briefer.',
    fact: 'wrote summaries that exceed summary_tokens',
  },
  lossy: {
    hint: 'Your last answer left out the summary so far. Repeat its facts, then add the new ones.',
    fact: 'wrote texts that lose much of the last summary',
  },
} as const;

/** The work on one piece. */
interface Task {
  readonly context: string;
  readonly piece: Piece;
  readonly density: Density;
  readonly upstream: Upstream;
  readonly model: string;
  readonly limits: Limits;
}

interface Answer {
  readonly text: string;
  readonly fault: keyof typeof FAULTS | null;
}

export interface SummariserOptions extends Omit<CallParts, 'upstream'> {
  readonly router: Pick<SummaryRouter, 'upstreamOf'>;
  /** Null: that of each context. */
  readonly model: string | null;
}

export class Summariser {
  readonly #options: SummariserOptions;
  /** By model, and by model and context. A refusal counts for other contexts only after a success. */
  readonly #limits = new LruCache<Limits>(LIMITS_MAX, () => 1);
  /** The calls under way, with the promises of their records. */
  readonly #calls = new Map<AbortController, Promise<unknown>>();
  readonly #faults = new SummaryFaults();

  constructor(options: SummariserOptions) {
    this.#options = options;
  }

  /** The fault of a model that fails again and again; null if there is none. */
  get complaint(): string | null {
    return this.#faults.complaint;
  }

  /** Ends the calls that are under way. */
  async close(): Promise<void> {
    for (const abort of this.#calls.keys()) abort.abort(stopping());
    await within(LAST_RECORDS_MS, Promise.allSettled(this.#calls.values()), []);
  }

  /** Works on the next piece. False if none is due. Throws UpstreamError and ApiError. */
  async step(context: string, contextModel: string): Promise<boolean> {
    const { store, router } = this.#options;
    const named = this.#options.model ?? contextModel;
    const trial = this.#known(`${named} ${context}`);
    const limits = trial ?? this.#known(named) ?? FIRST_LIMITS;
    const tokens = Math.floor(limits.callTokens / 2) - INSTRUCTION_TOKENS;
    const piece = await store.summaries.piece(context, { tokens, shorten: true }, CLIENT);
    if (piece === null) return false;
    const save = (text: string) =>
      persist(() => store.summaries.store(context, piece, text, CLIENT));
    // The piece has only thinking, or parts that no model reads.
    if (piece.transcript === '' && piece.summary !== '')
      return save(piece.summary).then(() => true);
    this.#faults.assertMayAsk(context, piece);
    const upstream = await router.upstreamOf(named);
    const model = named || (await onlyModel(upstream));
    const density = await store.summaries.density(context, piece, CLIENT);
    const task = { context, piece, density, upstream, model, limits };
    let answer = await this.#write(task, null);
    if ('fault' in answer && answer.fault !== null) answer = await this.#write(task, answer.fault);
    if (!('fault' in answer)) {
      const expiresAt = Date.now() + LIMITS_MS;
      this.#limits.keep(`${named} ${context}`, { ...limits, ...answer, expiresAt });
      return true;
    }
    if (trial !== undefined) this.#limits.keep(named, trial);
    const error = answer.fault && failure(model, FAULTS[answer.fault].fact);
    await save(error === null ? answer.text : await this.#salvage(task, answer, error));
    this.#faults.notePiece(model, error);
    return true;
  }

  /** One call. Returns other limits instead of an answer if the model needs them. */
  async #write(task: Task, lastFault: Answer['fault']): Promise<Answer | Partial<Limits>> {
    const { context, piece, upstream, model, limits } = task;
    const { body, size, room, summary, fill } = requestOf(task, lastFault);
    let answer: Completion;
    try {
      answer = await this.#ask(upstream, context, { model, ...body });
    } catch (error) {
      if (!(error instanceof UpstreamError)) throw error;
      return limitsAfter(error, task, { size, sent: JSON.stringify(body) });
    }
    const read = answer.usage?.prompt_tokens ?? 0;
    const readMin = Math.min(piece.tokens / 2, piece.transcript.length / 8);
    if (read >= READ_TOKENS_MIN && read < readMin) return smaller(task, size);
    const { text, reason, isCutOff, lacksRoom } = textOf(answer);
    if (BROKEN_OFF.includes(reason)) throw failure(model, `broke off its answer (${reason})`);
    if (lacksRoom && !limits.thinks) return { thinks: true };
    // llama.cpp takes any prompt that fits its context, and ends the answer where the context ends.
    if (isCutOff && (answer.usage?.total_tokens ?? Infinity) - read < room)
      return smaller(task, size);
    if (text === '') throw failure(model, 'answered without a text');
    const isTooLong = isCutOff || (await this.#count(task, text)) > piece.summaryTokens;
    if (isTooLong) return { text, fault: 'cutOff' };
    return { text, fault: losesMuch(summary, text, fill) ? 'lossy' : null };
  }

  /** The text to store after two faulty answers. Throws `error` if the piece has to wait. */
  async #salvage(task: Task, answer: Answer, error: Error): Promise<string> {
    const { context, piece } = task;
    // A refusal may pass, but a model that writes too much does so again.
    const mayWait = answer.fault === 'lossy' && !this.#faults.isLastRound(context, piece);
    if (!mayWait && answer.fault === 'lossy' && piece.hasOwnInstructions === true)
      return answer.text;
    const text = mayWait ? null : await this.#withExcerpts(task, answer);
    if (text !== null) return text;
    this.#faults.noteRound(context, piece, error);
    throw error;
  }

  /** The last summary, or the start of an answer that keeps it, with excerpts. Null if neither has room. */
  async #withExcerpts(task: Task, { text, fault }: Answer): Promise<string | null> {
    const { piece, density } = task;
    const tokensMax = answerTokensOf(task);
    const roomAfter = async (base: string) => tokensMax - (await this.#count(task, base));
    let base = piece.summary;
    if (base === '' || (await roomAfter(base)) < tokensMax * EXCERPTS_MIN) {
      if (fault !== 'cutOff') return null;
      const share = (tokensMax * HEAD_SHARE) / (await this.#count(task, text));
      base = headOf(text, Math.ceil(text.length * Math.min(1, share)));
      if (losesMuch(piece.summary, base, Math.max(1, summaryTokensOf(piece) / tokensMax)))
        return null;
    }
    // The end of the last summary may be missing from the start of an answer.
    const source = `${piece.summary}\n${piece.transcript}`;
    const room = Math.min(await roomAfter(base), tokensMax * EXCERPTS_MAX);
    for (let chars = room * density.charsPerToken; chars >= 1; chars *= SHRINK) {
      const longer = withExcerpts(base, source, chars);
      if ((await roomAfter(longer)) >= 0) return longer;
    }
    return base;
  }

  #count({ context, piece }: Task, text: string): Promise<number> {
    return this.#options.store.summaries.count(context, piece, text, CLIENT);
  }

  #ask(upstream: Upstream, context: string, request: SummaryRequest): Promise<Completion> {
    const abort = new AbortController();
    const answer = this.#askAside(upstream, request, { context, abort }).finally(() =>
      this.#calls.delete(abort),
    );
    this.#calls.set(abort, answer);
    return answer;
  }

  /** Calls the model, and leaves a record of the call however it ends. */
  async #askAside(
    upstream: Upstream,
    request: SummaryRequest,
    { context, abort }: { readonly context: string; readonly abort: AbortController },
  ): Promise<Completion> {
    const parts = { ...this.#options, upstream };
    const api = SUMMARY_APIS[upstream.api];
    const { model } = request;
    const meter = new CallMeter(parts, { prefix: 'summary-', model, isAside: true });
    const open = await OpenCall.prepare(parts, { context, client: CLIENT, meter, abort });
    await open.begin({ request: '', rights: [], create: null, model, turn: null });
    const late = new ApiError(
      'upstream_timeout',
      'the upstream did not answer: check FASTPACA_UPSTREAM_TIMEOUT_MS',
    );
    const timer = setTimeout(() => abort.abort(late), upstream.timeoutMs);
    open.meter.start();
    try {
      const answer = await upstream.call(api.path, api.bodyOf(request), abort.signal);
      open.meter.noteOutput();
      await open.end(completed(answer));
      return api.completionOf(answer);
    } catch (error) {
      const { aborted, reason } = abort.signal;
      await open.end(aborted ? brokenOff(reason, null) : refused(error as UpstreamError));
      // An erasure or a stop of this node is no fault of the upstream.
      throw aborted && reason !== late ? reason : error;
    } finally {
      clearTimeout(timer);
    }
  }

  #known(key: string): Limits | undefined {
    const limits = this.#limits.get(key);
    return limits !== undefined && limits.expiresAt > Date.now() ? limits : undefined;
  }
}

/** Limits with which a refused call may succeed. Throws the error if there are none. */
function limitsAfter(
  error: UpstreamError,
  task: Task,
  { size, sent }: { readonly size: number; readonly sent: string },
): Partial<Limits> {
  const { refusal } = error;
  if (refusal.kind === 'unknownField' && refusal.field === task.limits.field)
    return { field: 'max_completion_tokens' };
  if (refusal.kind === 'tooLong') return smaller(task, size, withoutQuotes(refusal, sent).limit);
  if (!error.isOutage) error.message += ` (model ${task.model})`;
  throw error;
}

/** After a call of `size` tokens was too long. `stated`: the size that the upstream has named. */
function smaller({ limits, model }: Task, size: number, stated: number | null = null) {
  if (limits.callTokens === CALL_TOKENS_MIN) throw failure(model, 'takes too few tokens');
  const tokens = Math.floor(Math.min(SHRINK * size, SHRINK * limits.callTokens, stated ?? size));
  return { callTokens: Math.max(CALL_TOKENS_MIN, tokens) };
}

/** Servers such as llama.cpp and vLLM have one model. */
async function onlyModel(upstream: Upstream): Promise<string> {
  const [only, other] = await listModels(upstream);
  if (only !== undefined && other === undefined) return only.id;
  throw new Error('a context has no model: set its model, or FASTPACA_SUMMARY_MODEL');
}

function answerTokensOf({ piece, limits }: Task): number {
  return Math.min(piece.summaryTokens, Math.floor(limits.callTokens / 4));
}

/** Counted tokens of the summary so far. */
function summaryTokensOf({ messages }: Piece): number {
  const earlier = messages.filter(({ seq }) => seq === undefined);
  return earlier.reduce((sum, { token_count }) => sum + Number(token_count), 0);
}

/**
 * `size`: the counted tokens of the request and its answer. `summary`: as the model reads it.
 * `fill`: its size as a share of the answer's room.
 */
function requestOf(task: Task, lastFault: Answer['fault']) {
  const { piece, density } = task;
  const { callTokens, field, thinks } = task.limits;
  const answerTokens = answerTokensOf(task);
  const earlierTokens = summaryTokensOf(piece);
  // Another model may have written more than this one can read.
  const share = Math.min(1, callTokens / 2 / Math.max(1, earlierTokens));
  const summary = headOf(piece.summary, Math.ceil(piece.summary.length * share));
  const askedTokens = answerTokens * (lastFault === 'cutOff' ? SHORTER : 1);
  const hint = lastFault === null ? '' : FAULTS[lastFault].hint;
  const prompt = promptOf({ ...piece, summary }, lengthFor(askedTokens, density), hint);
  const messages = [
    { role: 'system', content: piece.instructions },
    { role: 'user', content: prompt },
  ];
  const room = answerTokens + (thinks ? Math.min(THINKING_TOKENS_MAX, callTokens) : 0);
  const size = INSTRUCTION_TOKENS + earlierTokens * share + piece.tokens + room;
  const fill = Math.max(0, earlierTokens * share - MARK_TOKENS) / askedTokens;
  return { body: { messages, [field]: room }, size, room, summary, fill };
}

/** `lacksRoom`: thinking has taken tokens that the text needed. */
function textOf({ choices, usage, hasThinking = false }: Completion) {
  const { message, finish_reason: reason = '' } = choices?.[0] ?? {};
  // Claude and Mistral's reasoning models answer with a list of parts.
  const texts = Array.isArray(message?.content)
    ? message.content.map((part) => part?.type === 'text' && part.text)
    : [message?.content];
  const content = texts.filter((part) => typeof part === 'string').join('');
  const text = content.replace(THOUGHTS, '').trim();
  const hasThought =
    text === '' || hasThinking || (usage?.completion_tokens_details?.reasoning_tokens ?? 0) > 0;
  const isCutOff = reason === 'length';
  return { text, reason, isCutOff, lacksRoom: isCutOff && hasThought };
}

function failure(model: string, fact: string): Error {
  return new Error(`the model ${model} ${fact}: set FASTPACA_SUMMARY_MODEL to another one`);
}
