/** The ways in which applications call a model with a window and store its answer. Those of the AI SDK run its real packages. */
import { createAnthropic } from '@ai-sdk/anthropic';
import { createOpenAI } from '@ai-sdk/openai';
import {
  generateText,
  jsonSchema,
  tool,
  type Instructions,
  type LanguageModel,
  type ModelMessage,
  type ToolSet,
} from 'ai';
import type { Provider } from '../../../src/providers/index.ts';
import { assertAiSdk, assertOpenAI } from '../rules/index.ts';
import { isFields, objects, type Fields, type Json, type Request } from '../rules/json.ts';
import { Claude } from './claude.ts';
import type { Dice } from './dice.ts';
import { Gpt } from './gpt.ts';
import type { Message } from './store.ts';

export type Verdict = ReturnType<Claude['accept']>;

export interface Step {
  readonly verdict: Verdict;
  readonly answer: readonly Message[];
  /** One message for each call. */
  readonly results: readonly Message[];
  /** Answer and results as an application adds them to its request when it does not read the window again. */
  readonly sent: readonly Fields[];
  readonly isPaused: boolean;
}

export interface Route {
  readonly name: string;
  readonly format: Provider;
  /** Throws if the provider refuses the request. */
  readonly call: (request: Request) => Step | Promise<Step>;
}

const NO_REASONING: Verdict = { kept: [], missing: [] };
const FIND = tool({ inputSchema: jsonSchema({ type: 'object' }) });
const USAGE = { input_tokens: 1, output_tokens: 1 };

Object.assign(globalThis, { AI_SDK_LOG_WARNINGS: false });

export function routesOf(
  dice: Dice,
): Record<'claude' | 'responses' | 'chat' | 'sdkClaude' | 'sdkGpt' | 'ui' | 'other', Route> {
  const claude = new Claude(dice);
  const gpt = new Gpt(dice);
  return {
    claude: toClaude(claude, dice),
    responses: toResponses(gpt, dice),
    chat: toChat(dice),
    sdkClaude: sdkToClaude(claude, dice),
    sdkGpt: sdkToGpt(gpt, dice),
    ui: asUiMessage(sdkToClaude(claude, dice), dice),
    other: inOtherLayout(dice),
  };
}

function toClaude(claude: Claude, dice: Dice): Route {
  const call = (request: Request): Step => {
    const verdict = claude.accept(request);
    const content = claude.answer(request);
    const results = content
      .filter(({ type }) => type === 'tool_use')
      .map(({ id = '' }) => {
        const text = dice.name('Result');
        return {
          type: 'tool_result',
          tool_use_id: id,
          ...(dice.chance(0.05) ? {} : { content: dice.pick([text, [{ type: 'text', text }]]) }),
        };
      });
    return {
      verdict,
      answer: [{ role: 'assistant', parts: content }],
      results: results.map((result) => ({ role: 'user', parts: [result] })),
      sent: [
        { role: 'assistant', content },
        { role: 'user', content: results },
      ],
      isPaused: content.at(-1)?.['type'] === 'server_tool_use',
    };
  };
  return { name: 'claude', format: 'anthropic', call };
}

function toResponses(gpt: Gpt, dice: Dice): Route {
  const isSession = dice.chance(0.7);
  const messageOf = (item: Fields): Message => {
    const { role: _, content, ...head } = item;
    if (item['type'] === 'message')
      return {
        role: 'assistant',
        parts: objects(content, 'content'),
        metadata: { fastpaca: { openai: head } },
      };
    return {
      role: 'output' in item ? 'tool' : 'assistant',
      parts: [item],
      metadata: { fastpaca: { openai: null } },
    };
  };
  const call = (request: Request): Step => {
    const verdict = gpt.accept(request);
    const output = gpt.answer();
    const results = output.flatMap(({ call_id: id }) =>
      id === undefined
        ? []
        : [{ type: 'function_call_output', call_id: id, output: dice.name('Result') }],
    );
    const answer = isSession ? output.map(messageOf) : [{ role: 'assistant', parts: output }];
    return {
      verdict,
      answer,
      results: results.map(messageOf),
      sent: [...output, ...results],
      isPaused: false,
    };
  };
  return { name: 'responses', format: 'openai-responses', call };
}

function toChat(dice: Dice): Route {
  const call = (request: Request): Step => {
    assertOpenAI(request);
    const text = dice.name('Text');
    const extra = dice.chance(0.3) ? { extra_content: { google: { thought_signature: 'g' } } } : {};
    const calls = dice.chance(0.5)
      ? [
          {
            type: 'function',
            id: dice.name('call'),
            function: { name: 'find', arguments: '{}' },
            ...extra,
          },
        ]
      : [];
    return {
      verdict: NO_REASONING,
      answer: [{ role: 'assistant', parts: calls.length > 0 ? calls : [{ type: 'text', text }] }],
      results: calls.map(({ id }) => ({
        role: 'tool',
        parts: [{ type: 'text', tool_call_id: id, text }],
      })),
      sent: [
        { role: 'assistant', content: null, tool_calls: calls },
        ...calls.map(({ id }) => ({ role: 'tool', tool_call_id: id, content: text })),
      ],
      isPaused: false,
    };
  };
  return { name: 'chat', format: 'openai', call };
}

/** Calls and results of Pydantic AI, Gemini, Bedrock, the Agents SDK for JavaScript and LangChain. */
const LAYOUTS: readonly ((id: string, text: string) => readonly [Fields, Fields])[] = [
  (id, content) => [
    { part_kind: 'tool-call', tool_name: 'find', tool_call_id: id, args: '{}' },
    { part_kind: 'tool-return', tool_name: 'find', tool_call_id: id, content },
  ],
  (id, output) => [
    { functionCall: { id, name: 'find', args: {} } },
    { functionResponse: { id, name: 'find', response: { output } } },
  ],
  (toolUseId, text) => [
    { toolUse: { toolUseId, name: 'find', input: {} } },
    { toolResult: { toolUseId, content: [{ text }] } },
  ],
  (callId, text) => [
    { type: 'function_call', callId, name: 'find', arguments: '{}' },
    { type: 'function_call_result', callId, name: 'find', output: { type: 'text', text } },
  ],
  (id, output) => [
    { type: 'tool_call', id, name: 'find', args: {} },
    { type: 'tool_result', toolCallId: id, output },
  ],
];

function inOtherLayout(dice: Dice): Route {
  const layout = dice.pick(LAYOUTS);
  const call = (request: Request): Step => {
    assertOpenAI(request);
    const pairs = Array.from({ length: dice.pick([0, 1, 1, 2]) }, () =>
      layout(dice.name('call'), dice.name('Result')),
    );
    const text = { type: 'text', text: dice.name('Text') };
    return {
      verdict: NO_REASONING,
      answer: [{ role: 'assistant', parts: [text, ...pairs.map(([part]) => part)] }],
      results: pairs.map(([, part]) => ({ role: 'tool', parts: [part] })),
      sent: [],
      isPaused: false,
    };
  };
  return { name: 'other', format: 'openai', call };
}

/** Runs several steps, and stores them as one UI message of the AI SDK. */
function asUiMessage(route: Route, dice: Dice): Route {
  const call = async (request: Request): Promise<Step> => {
    const first = await route.call(request);
    const parts: Fields[] = [];
    let { messages } = request;
    for (let step = first, left = 6; ; left--) {
      const content = step.answer.flatMap((one) => one.parts);
      if (content.some((part) => part['providerExecuted'] === true)) break;
      const outputs = step.results.flatMap((one) => one.parts);
      parts.push({ type: 'step-start' }, ...content.map((part) => uiPart(part, outputs)));
      if (outputs.length === 0 || left === 0 || dice.chance(0.05)) break;
      messages = [...messages, ...step.sent];
      step = await route.call({ ...request, messages });
    }
    if (parts.length === 0) return first;
    const answer = [{ role: 'assistant', parts }];
    return { verdict: first.verdict, answer, results: [], sent: [], isPaused: false };
  };
  return { name: 'ui', format: 'ai-sdk', call };
}

function uiPart({ providerOptions, ...part }: Fields, results: readonly Fields[]): Fields {
  const { type, toolCallId = '', input = {} } = part;
  const named = type === 'tool-call' ? 'callProviderMetadata' : 'providerMetadata';
  const options = providerOptions === undefined ? {} : { [named]: providerOptions };
  if (type !== 'tool-call') return { ...part, ...options };
  const result = results.find((one) => one['toolCallId'] === toolCallId)?.['output'];
  const output = isFields(result) ? (result['value'] ?? null) : null;
  return { type: 'tool-find', toolCallId, state: 'output-available', input, output, ...options };
}

function sdkToClaude(claude: Claude, dice: Dice): Route {
  const call = async (request: Request): Promise<Step> => {
    let verdict = NO_REASONING;
    let isPaused = false;
    const fetch = answering(({ system, messages }) => {
      const wire = { system, messages: objects(messages, 'messages') };
      verdict = claude.accept(wire);
      const content = claude.answer(wire);
      isPaused = content.at(-1)?.['type'] === 'server_tool_use';
      return {
        type: 'message',
        id: 'msg_1',
        content,
        stop_reason: isPaused ? 'pause_turn' : 'end_turn',
        usage: USAGE,
      };
    });
    const anthropic = createAnthropic({ apiKey: 'none', fetch });
    const step = await generate(request, dice, {
      model: anthropic('claude-opus-5-5'),
      tools: { find: FIND, web_search: anthropic.tools.webSearch_20250305() },
    });
    return { ...step, verdict, isPaused };
  };
  return { name: 'sdkClaude', format: 'ai-sdk', call };
}

function sdkToGpt(gpt: Gpt, dice: Dice): Route {
  const call = async (request: Request): Promise<Step> => {
    let verdict = NO_REASONING;
    const fetch = answering(({ instructions, input }) => {
      verdict = gpt.accept({ system: instructions, messages: objects(input, 'input') });
      return { id: 'resp_1', created_at: 1, model: 'gpt-5', output: gpt.answer(), usage: USAGE };
    });
    const openai = createOpenAI({ apiKey: 'none', fetch });
    const step = await generate(request, dice, {
      model: openai('gpt-5'),
      tools: { find: FIND, web_search: openai.tools.webSearch() },
    });
    // The SDK's own next step would refer to stored items, which the stand-in does not keep.
    return { ...step, sent: [], verdict, isPaused: false };
  };
  return { name: 'sdkGpt', format: 'ai-sdk', call };
}

function answering(answer: (body: Fields) => Json): typeof fetch {
  return async (_, init) => Response.json(answer(JSON.parse(String(init?.body))));
}

async function generate(
  request: Request,
  dice: Dice,
  options: { readonly model: LanguageModel; readonly tools: object },
): Promise<Pick<Step, 'answer' | 'results' | 'sent'>> {
  assertAiSdk(request);
  const prompt = {
    messages: request.messages as unknown as ModelMessage[],
    ...(request.system === undefined ? {} : { instructions: request.system as Instructions }),
  };
  const { responseMessages } = await generateText({
    model: options.model,
    tools: options.tools as ToolSet,
    ...prompt,
    maxRetries: 0,
  });
  const content: Fields[] = JSON.parse(JSON.stringify(responseMessages[0]?.content ?? []));
  const results = content
    .filter((part) => part['type'] === 'tool-call' && part['providerExecuted'] !== true)
    .map(({ toolCallId = '' }) => {
      const output = dice.chance(0.7)
        ? { type: 'text', value: dice.name('Result') }
        : { type: 'json', value: { found: dice.name('Result') } };
      return { type: 'tool-result', toolCallId, toolName: 'find', output };
    });
  return {
    answer: [{ role: 'assistant', parts: content }],
    results: results.map((result) => ({ role: 'tool', parts: [result] })),
    sent: [
      { role: 'assistant', content },
      { role: 'tool', content: results },
    ],
  };
}
