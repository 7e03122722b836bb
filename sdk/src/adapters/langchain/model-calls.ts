/** The model calls that LangChain's messages tell of. Needs no package of LangChain. */
import { randomId, type Context } from '../../client/context.ts';
import { calledToolsIn } from '../hosted-tools.ts';
import { asUnfinished, type Report } from '../usage.ts';

type Fields = Readonly<Record<string, unknown>>;

export interface Answer {
  readonly id?: string | undefined;
  readonly usage_metadata?: Fields | undefined;
  readonly response_metadata?: Fields & { readonly usage?: Fields };
  readonly additional_kwargs?: Fields;
}

/** Fields of `response_metadata`: each provider's package has its own. */
const MODEL = ['model_name', 'model', 'model_id', 'modelVersion'];
/** Answers that one history or checkpointer remembers by name. The oldest are evicted. */
const NAMES_MAX = 100_000;
/** Some providers repeat their ids, such as Ollama its `chatcmpl-123`. */
const UNIQUE_ID_CHARS = 20;

/** Set of the answers that were billed, stored or given as input, which knows their copies too. */
export class KnownAnswers {
  /** A shallow copy has the same metadata, and needs no id. */
  readonly #objects = new WeakSet<object>();
  readonly #names = new Set<string>();

  /** Reports for the answers in a value that were in none before. Drop those of old answers. */
  take(context: Context, value: unknown): Report[] {
    return answersIn(value).flatMap((answer) => {
      const [id, usage] = [String(answer.id ?? randomId()), answer.usage_metadata];
      const metadata: object = usage ?? answer.response_metadata ?? {};
      const isCopy = this.#objects.has(metadata);
      this.#objects.add(metadata);
      // A node's cache gives one answer to many conversations.
      const scope = id.length < UNIQUE_ID_CHARS ? context.id : '';
      const name = `${id} ${usage?.['input_tokens']} ${usage?.['output_tokens']}`;
      // An application replaces an answer by giving its id to a new one.
      const isReused = (usage !== undefined && this.#add(id)) || scope !== '';
      return this.#add(scope + name) || isCopy ? [] : reportOf(answer, isReused ? name : id);
    });
  }

  /** Returns whether the name was known. */
  #add(name: string): boolean {
    const isKnown = this.#names.delete(name);
    this.#names.add(name);
    if (this.#names.size > NAMES_MAX) this.#names.delete(this.#names.values().next().value ?? '');
    return isKnown;
  }
}

/** Whether a model was paid for a message. An application's own has no usage, model or ending. */
export function isAnswer(message: Answer): boolean {
  const { usage_metadata: usage, response_metadata: response } = message;
  // LangChain's cache sets the counts to 0, without details.
  if (usage?.['input_tokens'] === 0 && !('input_token_details' in usage)) return false;
  const isChunk = 'tool_call_chunks' in message && response?.['model_provider'];
  return Boolean(usage?.['input_tokens'] || isChunk || textOf(response, ...MODEL, 'finish_reason'));
}

/** A bill only: the application makes the prompt, of which the history is a part. */
function reportOf(answer: Answer, id: string): Report {
  const { usage_metadata: usage, response_metadata: response, additional_kwargs: more } = answer;
  const provider = textOf(response, 'model_provider');
  // Other packages reshape the provider's usage, and joining chunks adds up one that several have.
  const isRaw =
    provider === 'anthropic' ||
    (provider?.startsWith('open') && response?.usage?.['total_tokens'] === usage?.['total_tokens']);
  const tools = calledToolsIn(more?.['tool_outputs']);
  const counts = { ...usage, raw: isRaw ? response?.usage : undefined, ...tools };
  return {
    id,
    provider,
    model: textOf(response, ...MODEL) ?? textOf(more, 'model'),
    service_tier: textOf(response, 'service_tier'),
    usage: isPartialGemini(answer) ? asUnfinished(counts) : counts,
    calibrate: false,
  };
}

/** Gemini tells the usage so far in each chunk. */
function isPartialGemini({ usage_metadata: usage, response_metadata: response }: Answer): boolean {
  const isGemini = textOf(response, 'model_provider') === 'google-genai';
  const hasEnded = textOf(response, 'finish_reason', 'finishReason') !== undefined;
  return isGemini && usage !== undefined && !hasEnded;
}

/** The first of these fields. Joining chunks repeats a text that several of them have. */
function textOf(fields: Fields | undefined, ...names: string[]): string | undefined {
  const text = names.map((name) => fields?.[name]).find((value) => typeof value === 'string');
  return text?.replace(/^(.{4,256}?)\1+$/, '$1');
}

/** The answers at any depth of a graph's value. */
function answersIn(value: unknown): Answer[] {
  const answers: Answer[] = [];
  // A set visits what is added to it meanwhile, and each object once.
  const found = new Set([value]);
  for (const each of found) {
    if (typeof each !== 'object' || each === null || ArrayBuffer.isView(each)) continue;
    const members =
      each instanceof Map || each instanceof Set ? each.values() : Object.values(each);
    if (isAnswer(each)) answers.push(each);
    // The arguments of its constructor have the counts that the cache took from an answer.
    else if (!('lc_kwargs' in each && 'tool_calls' in each))
      for (const member of members) if (typeof member === 'object') found.add(member);
  }
  return answers;
}
