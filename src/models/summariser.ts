/** Has the upstream write one piece of a summary, and learns how much its model takes. */
import { ApiError, stopping } from '../base/errors.ts';
import { LruCache } from '../base/lru-cache.ts';
import { within } from '../base/pause.ts';
import { headOf, partText, SUMMARY_PREFIX } from '../service/index.ts';
import type { Piece } from '../service/index.ts';
import { brokenOff, CallMeter, completed, refused } from './call-meter.ts';
import { listModels } from './model-list.ts';
import { OpenCall, type CallParts } from './open-call.ts';
import { persist } from './persist.ts';
import { SHRINK, withoutQuotes } from './refusal.ts';
import { SUMMARY_APIS, type Completion, type SummaryRequest } from './summary-apis.ts';
import type { SummaryRouter } from './summary-router.ts';
import { UpstreamError, type Upstream } from './upstream.ts';

/** Bounds of a call in counted tokens. Half is for new messages, and a quarter for each summary. */
const [CALL_TOKENS_MIN, CALL_TOKENS_MAX] = [512, 32_000];
const INSTRUCTION_TOKENS = 150;
/** One text that is dense in tokens must not keep all later pieces small. */
const LIMITS_MS = 3_600_000;
const LIMITS_MAX = 10_000;
const THINKING_TOKENS_MAX = 8192;
const WORDS_PER_TOKEN = 0.6;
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

  constructor(options: SummariserOptions) {
    this.#options = options;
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
    const upstream = await router.upstreamOf(named);
    const model = named || (await onlyModel(upstream));
    const { body, size, chars, room } = requestOf(piece, limits);
    const retry = (change: Partial<Limits>): true => {
      const expiresAt = Date.now() + LIMITS_MS;
      this.#limits.keep(`${named} ${context}`, { ...limits, ...change, expiresAt });
      return true;
    };
    const shrink = (stated: number | null = null): true => {
      if (limits.callTokens === CALL_TOKENS_MIN) throw failure(model, 'takes too few tokens');
      const smaller = Math.floor(
        Math.min(SHRINK * size, SHRINK * limits.callTokens, stated ?? size),
      );
      return retry({ callTokens: Math.max(CALL_TOKENS_MIN, smaller) });
    };
    let answer: Completion;
    try {
      answer = await this.#ask(upstream, context, { model, ...body });
    } catch (error) {
      if (!(error instanceof UpstreamError)) throw error;
      const { refusal } = error;
      if (refusal.kind === 'unknownField' && refusal.field === limits.field)
        return retry({ field: 'max_completion_tokens' });
      if (refusal.kind === 'tooLong')
        return shrink(withoutQuotes(refusal, JSON.stringify(body)).limit);
      if (!error.isOutage) error.message += ` (model ${model})`;
      throw error;
    }
    const read = answer.usage?.prompt_tokens ?? 0;
    if (read >= READ_TOKENS_MIN && read < Math.min(piece.tokens / 2, chars / 8)) return shrink();
    const { text, reason, isCutOff, lacksRoom } = textOf(answer);
    if (BROKEN_OFF.includes(reason)) throw failure(model, `broke off its answer (${reason})`);
    if (lacksRoom && !limits.thinks) return retry({ thinks: true });
    // llama.cpp takes any prompt that fits its context, and ends the answer where the context ends.
    if (isCutOff && (answer.usage?.total_tokens ?? Infinity) - read < room) return shrink();
    if (text === '') throw failure(model, 'answered without a text');
    if (trial !== undefined) this.#limits.keep(named, trial);
    await persist(() => store.summaries.store(context, piece, text, CLIENT));
    return true;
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

/** Servers such as llama.cpp and vLLM have one model. */
async function onlyModel(upstream: Upstream): Promise<string> {
  const [only, other] = await listModels(upstream);
  if (only !== undefined && other === undefined) return only.id;
  throw new Error('a context has no model: set its model, or FASTPACA_SUMMARY_MODEL');
}

/** `size`: the counted tokens of the request and its answer. */
function requestOf(piece: Piece, { callTokens, field, thinks }: Limits) {
  const answerTokens = Math.min(piece.summaryTokens, Math.floor(callTokens / 4));
  const earlier = piece.messages.filter(({ seq }) => seq === undefined);
  const added = piece.messages.slice(earlier.length);
  const textIn = ({ parts }: Piece['messages'][number]) =>
    parts.map(partText).filter(Boolean).join('\n');
  const earlierTokens = earlier.reduce((sum, { token_count }) => sum + Number(token_count), 0);
  const whole = earlier.map(textIn).join('\n\n').replace(SUMMARY_PREFIX, '');
  // Another model may have written more than this one can read.
  const share = Math.min(1, callTokens / 2 / Math.max(1, earlierTokens));
  const summary = headOf(whole, Math.ceil(whole.length * share));
  const transcript = added.map((message) => `${message.role}: ${textIn(message)}`).join('\n\n');
  const prompt = [
    ...(summary === '' ? [] : [`<summary_so_far>\n${summary}\n</summary_so_far>`]),
    `<new_messages>\n${transcript}\n</new_messages>`,
    `Write the summary now, in at most ${Math.ceil(answerTokens * WORDS_PER_TOKEN)} words.`,
  ];
  const messages = [
    { role: 'system', content: piece.instructions },
    { role: 'user', content: prompt.join('\n\n') },
  ];
  const room = answerTokens + (thinks ? Math.min(THINKING_TOKENS_MAX, callTokens) : 0);
  const size = INSTRUCTION_TOKENS + earlierTokens * share + piece.tokens + room;
  return { body: { messages, [field]: room }, size, chars: transcript.length, room };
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
