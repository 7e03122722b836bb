/**
 * A program that answers as OpenAI, Anthropic, Gemini and OpenRouter, and prints its URL. It ends
 * with its standard input.
 *
 * `/ACCOUNT/PROVIDER` is a base URL. `GET /ACCOUNT` lists genai-prices' price of each answer.
 * A request with tools gets a call of `lookup`, until it has a result. A word in a request
 * decides the rest: `Flaky` is refused every other time, `Refused` always, `Endless` never ends,
 * `Silent` gets no usage, and `Brief` writes no cache for an hour. `DELETE` breaks off endless answers.
 */
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { calcPrice, extractUsage, findProvider } from '@pydantic/genai-prices';

interface Turn {
  readonly id: string;
  readonly model: string;
  readonly isCall: boolean;
  readonly hasUsage: boolean;
  readonly isBrief: boolean;
}

interface Answer {
  readonly body: object;
  /** The last two are held back from an answer that never ends. */
  readonly events: readonly object[];
}

function chat({ id, model, isCall, hasUsage }: Turn): Answer {
  const call = { index: 0, id, type: 'function', function: { name: 'lookup', arguments: '{}' } };
  const message = { role: 'assistant', content: 'Soon.', ...(isCall && { tool_calls: [call] }) };
  const end = { index: 0, finish_reason: isCall ? 'tool_calls' : 'stop' };
  const counts = {
    prompt_tokens: 9000,
    completion_tokens: 700,
    total_tokens: 9700,
    prompt_tokens_details: { cached_tokens: 4000 },
    completion_tokens_details: { reasoning_tokens: 600 },
  };
  const usage = hasUsage ? counts : undefined;
  const head = { id: `chatcmpl-${id}`, created: 1, model, system_fingerprint: 'fp' };
  const tier = model.includes('/') ? { provider: 'Together' } : { service_tier: 'flex' };
  const chunks = [
    { choices: [{ index: 0, delta: message, finish_reason: null }] },
    { choices: [{ ...end, delta: {} }] },
    // OpenRouter repeats the ending.
    { choices: model.includes('/') ? [{ ...end, delta: { content: '' } }] : [], usage },
  ];
  return {
    body: { ...head, ...tier, object: 'chat.completion', choices: [{ ...end, message }], usage },
    events: chunks.map((more) => ({ ...head, ...tier, object: 'chat.completion.chunk', ...more })),
  };
}

function responses({ id, model, isCall }: Turn): Answer {
  const content = [{ type: 'output_text', text: 'Soon.', annotations: [] }];
  const item = isCall
    ? {
        type: 'function_call',
        id: `fc_${id}`,
        call_id: id,
        name: 'lookup',
        arguments: '{}',
        status: 'completed',
      }
    : { type: 'message', id: `msg_${id}`, role: 'assistant', status: 'completed', content };
  const head = { id: `resp_${id}`, object: 'response', created_at: 1, model, output: [] };
  const usage = {
    input_tokens: 9000,
    output_tokens: 700,
    total_tokens: 9700,
    input_tokens_details: { cached_tokens: 4000 },
    output_tokens_details: { reasoning_tokens: 600 },
  };
  const body = { ...head, status: 'completed', service_tier: 'flex', output: [item], usage };
  const delta = { item_id: item.id, output_index: 0, content_index: 0, delta: 'Soon.' };
  const events = [
    { type: 'response.created', response: { ...head, service_tier: 'auto' } },
    { type: 'response.output_item.added', output_index: 0, item },
    ...(isCall ? [] : [{ type: 'response.output_text.delta', ...delta }]),
    { type: 'response.output_item.done', output_index: 0, item },
    { type: 'response.completed', response: body },
  ];
  return { body, events };
}

function anthropic({ id, model, isCall, isBrief }: Turn): Answer {
  const input = { input_tokens: 900, cache_read_input_tokens: 4000 };
  const counts = { ...input, cache_creation_input_tokens: 3000, output_tokens: 700 };
  const hour = isBrief ? 0 : 2000;
  const cache_creation = {
    ephemeral_5m_input_tokens: 3000 - hour,
    ephemeral_1h_input_tokens: hour,
  };
  const usage = { ...counts, cache_creation, service_tier: 'standard' };
  const head = { id: `msg_${id}`, type: 'message', role: 'assistant', model, content: [] };
  const call = { type: 'tool_use', id, name: 'lookup', input: {} };
  const stop = { stop_reason: isCall ? 'tool_use' : 'end_turn', stop_sequence: null };
  const delta = isCall
    ? { type: 'input_json_delta', partial_json: '{}' }
    : { type: 'text_delta', text: 'Soon.' };
  const content_block = isCall ? call : { type: 'text', text: '' };
  return {
    body: { ...head, ...stop, content: [isCall ? call : { type: 'text', text: 'Soon.' }], usage },
    events: [
      { type: 'message_start', message: { ...head, usage: { ...usage, output_tokens: 1 } } },
      { type: 'content_block_start', index: 0, content_block },
      { type: 'content_block_delta', index: 0, delta },
      { type: 'content_block_stop', index: 0 },
      { type: 'message_delta', delta: stop, usage: counts },
      { type: 'message_stop' },
    ],
  };
}

function google({ id, model, isCall }: Turn): Answer {
  const last = isCall ? { functionCall: { name: 'lookup', args: {} } } : { text: '.' };
  const chunk = (parts: object[], candidatesTokenCount: number, end = {}): object => ({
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
const endless: ServerResponse[] = [];
let answers = 0;

function send(response: ServerResponse, status: number, body: unknown): void {
  response.writeHead(status, { 'content-type': 'application/json', 'retry-after-ms': '1' });
  response.end(JSON.stringify(body));
}

/** Every second flaky request of an account is. */
function isRefused(request: string, account: string): boolean {
  const isFlaky = request.includes('Flaky') && !refused.delete(account) && refused.add(account);
  return Boolean(isFlaky) || request.includes('Refused');
}

function writeEvents(response: ServerResponse, events: readonly object[]): void {
  response.writeHead(200, { 'content-type': 'text/event-stream' });
  for (const event of events) {
    const name = 'type' in event ? `event: ${String(event.type)}\n` : '';
    response.write(`${name}data: ${JSON.stringify(event)}\n\n`);
  }
}

function writerOf(path: string, provider: string) {
  const flavor = /(chat)\/completions|(responses)/.exec(path)?.slice(1).join('') ?? 'default';
  const write = { chat, responses }[flavor] ?? (provider === 'google' ? google : anthropic);
  return { flavor, write };
}

function respond(path: string, request: string, response: ServerResponse): void {
  const [, account = '', provider] = path.split('/');
  const ledger = prices.get(account) ?? [];
  prices.set(account, ledger);
  if (provider === undefined) return send(response, 200, ledger);
  if (isRefused(request, account))
    return send(response, 400, { error: { code: 400, type: 'api_error', message: 'Refused' } });

  const { model = /models\/(.*):/.exec(path)?.[1], tools, stream } = JSON.parse(request);
  const isCall = tools?.length > 0 && !request.includes('Found');
  const isEndless = request.includes('Endless');
  const hasUsage = !isEndless && !request.includes('Silent');
  const { flavor, write } = writerOf(path, provider);
  const [id, isBrief] = [`${++answers}`.padStart(24, '0'), request.includes('Brief')];
  const { body, events } = write({ id, model, isCall, hasUsage, isBrief });
  if (isEndless) endless.push(response);
  ledger.push(hasUsage ? (priceOf(provider, body, flavor) ?? -1) : null);
  if (!stream && !path.includes('streamGenerate'))
    return isEndless ? undefined : send(response, 200, body);
  writeEvents(response, isEndless ? events.slice(0, -2) : events);
  if (!isEndless) response.end(flavor === 'chat' ? 'data: [DONE]\n\n' : '');
}

const server = createServer((request, response) => {
  if (request.method === 'DELETE') for (const open of endless.splice(0)) open.destroy();
  void text(request).then((body) => respond(request.url ?? '', body, response));
});
server.listen(0, '127.0.0.1', () => {
  console.log(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
});
process.stdin.resume().on('end', () => process.exit());
