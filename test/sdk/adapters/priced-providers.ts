/**
 * A program that answers as OpenAI, Anthropic, Gemini and OpenRouter, and prints its URL. It ends
 * with its standard input.
 *
 * `/ACCOUNT/PROVIDER` is a base URL. `GET /ACCOUNT` lists genai-prices' price of each answer.
 * A request with tools gets a call of `lookup`, until it has a result. A word in a request
 * decides the rest: `Flaky` is refused every other time, `Refused` always, `Endless` never ends,
 * `Severed` closes its stream early, `Silent` gets no usage, and `Brief` writes no cache for an hour.
 * `DELETE` breaks off endless answers.
 */
import { calcPrice, extractUsage, findProvider } from '@pydantic/genai-prices';
import {
  chatChunk,
  chatMessage,
  contentBlock,
  encode,
  encodeChat,
  encodeMessage,
  event,
  json,
  serveModel,
  type Seen,
  type Wire,
} from '../../support/model/index.ts';

interface Turn {
  readonly id: string;
  readonly model: string;
  readonly isCall: boolean;
  readonly hasUsage: boolean;
  readonly isBrief: boolean;
}

const LOOKUP = { name: 'lookup', arguments: {} };
const TOKENS = {
  input_tokens: 9000,
  cached_tokens: 4000,
  output_tokens: 700,
  reasoning_tokens: 600,
};
const FLEX = { service_tier: 'flex' };

function chat({ id, model, isCall, hasUsage }: Turn): Wire {
  const isOpenRouter = model.includes('/');
  const fields = { system_fingerprint: 'fp', ...(isOpenRouter ? { provider: 'Together' } : FLEX) };
  const envelope = { id, model, fields, tokens: hasUsage ? TOKENS : undefined };
  const message = { ...chatMessage(isCall ? LOOKUP : '', id), content: 'Soon.' };
  const { body, events } = encodeChat(message, envelope);
  if (!isOpenRouter || !hasUsage) return { body, events };
  // OpenRouter repeats the ending beside the usage.
  const ending = chatChunk(envelope, { content: '' }, isCall ? 'tool_calls' : 'stop');
  return { body, events: events.with(-2, { ...ending, usage: body['usage'] }) };
}

function responses({ id, model, isCall }: Turn): Wire {
  const envelope = { id, model, tokens: TOKENS, fields: FLEX };
  return encode('responses', isCall ? LOOKUP : 'Soon.', envelope);
}

function anthropic({ id, model, isCall, isBrief }: Turn): Wire {
  const hour = isBrief ? 0 : 2000;
  const cache_creation = {
    ephemeral_5m_input_tokens: 3000 - hour,
    ephemeral_1h_input_tokens: hour,
  };
  const tokens = { ...TOKENS, input_tokens: 7900, cache_write_tokens: 3000 };
  const usage = { cache_creation, service_tier: 'standard' };
  const envelope = { id, model, tokens, usage, repeatsInput: true };
  return encodeMessage([contentBlock(isCall ? LOOKUP : 'Soon.', id)], envelope);
}

function google({ id, model, isCall }: Turn): Wire {
  const last = isCall ? { functionCall: { name: 'lookup', args: {} } } : { text: '.' };
  const chunk = (parts: object[], candidatesTokenCount: number, end = {}) => ({
    responseId: id,
    modelVersion: model,
    candidates: [{ index: 0, content: { role: 'model', parts }, ...end }],
    usageMetadata: {
      promptTokenCount: 9000,
      candidatesTokenCount,
      thoughtsTokenCount: 600,
      totalTokenCount: 9600 + candidatesTokenCount,
      ...('finishReason' in end && { cachedContentTokenCount: 4000 }),
    },
  });
  const end = { finishReason: 'STOP' };
  return {
    body: chunk([{ text: 'Soon' }, last], 100, end),
    events: [chunk([{ text: 'So' }], 10), chunk([{ text: 'on' }], 50), chunk([last], 100, end)],
  };
}

function priceOf(providerId: string, body: object, flavor: string): number | undefined {
  const provider = findProvider({ providerId });
  if (provider === undefined) throw new Error(`genai-prices lacks the provider ${providerId}`);
  const { model, usage } = extractUsage(provider, body, flavor);
  const tier = 'service_tier' in body && { priceContext: { service_tier: 'flex' } };
  return calcPrice(usage, String(model), { providerId, ...tier })?.total_price;
}

const prices = new Map<string, (number | null)[]>();
const refused = new Set<string>();
const endless: Seen['out'][] = [];
let answers = 0;

/** Every second flaky request of an account is. */
function isRefused(request: string, account: string): boolean {
  const isFlaky = request.includes('Flaky') && !refused.delete(account) && refused.add(account);
  return Boolean(isFlaky) || request.includes('Refused');
}

function writerOf(path: string, provider: string) {
  const flavor = /(chat)\/completions|(responses)/.exec(path)?.slice(1).join('') ?? 'default';
  const write = { chat, responses }[flavor] ?? (provider === 'google' ? google : anthropic);
  return { flavor, write };
}

function respond(seen: Seen): void {
  const { url: path, text: request, out } = seen;
  const [, account = '', provider] = path.split('/');
  const ledger = prices.get(account) ?? [];
  prices.set(account, ledger);
  if (provider === undefined) return json(seen, ledger);
  if (isRefused(request, account)) {
    const error = { code: 400, type: 'api_error', message: 'Refused' };
    return json(seen, { error }, 400, { 'retry-after-ms': '1' });
  }

  const { model = /models\/(.*):/.exec(path)?.[1], tools, stream } = JSON.parse(request);
  const isCall = tools?.length > 0 && !request.includes('Found');
  const isEndless = request.includes('Endless');
  const isWhole = !isEndless && !request.includes('Severed');
  const hasUsage = isWhole && !request.includes('Silent');
  const { flavor, write } = writerOf(path, provider);
  const [id, isBrief] = [`${++answers}`.padStart(24, '0'), request.includes('Brief')];
  const { body, events } = write({ id, model, isCall, hasUsage, isBrief });
  if (isEndless) endless.push(out);
  ledger.push(hasUsage ? (priceOf(provider, body, flavor) ?? -1) : null);
  if (!stream && !path.includes('streamGenerate')) return isEndless ? undefined : json(seen, body);
  event(seen, ...(isWhole ? events : events.slice(0, -2)));
  if (!isEndless) out.end();
}

const { origin } = await serveModel((seen) => {
  if (seen.method === 'DELETE') for (const open of endless.splice(0)) open.destroy();
  respond(seen);
});
console.log(origin);
process.stdin.resume().on('end', () => process.exit());
