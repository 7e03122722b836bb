/** The rules that OpenAI's APIs have in common. */
import {
  asObject,
  isObject,
  listIn,
  numberFrom,
  stringFrom,
  type JsonObject,
} from '../../base/json.ts';
import { hasValue } from '../../messages/chat-messages.ts';
import { endingOf, leastTokensIn } from '../../models/index.ts';
import type { Answer, Protocol } from './protocol.ts';

const LONG_CHARS = 1024 * 1024;
const OPENING = /^response\.(?:created|in_progress|queued)$/;

export const openai = {
  answerHeaders:
    /^(?:x-ratelimit-|retry-after|x-should-retry$|(?:x-|apim-)?request-id$|anthropic-ratelimit-|x-litellm-(?:call-id|response-cost)$|x-codex-turn-state$|openai-(?:version|model|processing-ms)$|content-(?:type|disposition)$)/,
  modelOf: ({ model }) => (typeof model === 'string' ? model : ''),
  errorOf(response: JsonObject) {
    // vLLM may send the error as the top-level object, and OpenRouter inside a choice.
    if (response['object'] === 'error') return response;
    const error = response['error'] || firstChoice(response)?.error;
    if (!error) return null;
    return isObject(error) ? error : { message: error };
  },
  stopErrorOf(response) {
    const reason = stopReasonOf(response);
    if (endingOf(reason) !== 'overflow') return null;
    return {
      code: 'context_length_exceeded',
      message: `The model gave no answer: ${stringFrom(reason)}.`,
    };
  },
  hasOutput(response) {
    const messages = listIn(response['choices']).map((choice) => asObject(choice)['message']);
    const said = messages.map((message) => ({ ...asObject(message), role: '' }));
    return hasValue([response['output'], said]);
  },
  userOf({ user, safety_identifier }) {
    const id = user === '' ? safety_identifier : (user ?? safety_identifier);
    return typeof id === 'string' || typeof id === 'number' ? String(id) : null;
  },
  isStreamed: ({ stream }) => stream === true,
  roomOf({ max_completion_tokens, max_output_tokens, max_tokens, tools = '', instructions = '' }) {
    const asked = numberFrom(max_completion_tokens ?? max_output_tokens ?? max_tokens);
    // A long text is not written again only to count its escapes.
    const longChars =
      typeof instructions === 'string' && instructions.length > LONG_CHARS
        ? instructions.length
        : 0;
    const fixedChars =
      JSON.stringify([loadedTools(tools), longChars > 0 ? '' : instructions]).length + longChars;
    return { answerTokens: asked > 0 ? asked : null, fixedChars };
  },
  routeOf({ provider, models }, headers) {
    // These options can change the model's limit of tokens: OpenRouter's choice of hosts and
    // fallback models, and Anthropic's beta header for long contexts.
    const choices = [provider, models, headers['anthropic-beta']?.match(/context-\d+[km]/)?.[0]];
    return choices.some(Boolean) ? JSON.stringify(choices) : '';
  },
  isEditedByProvider({ context_management: given }) {
    // Anthropic's form, `{ edits: [...] }`, also appears in Chat Completions requests to LiteLLM.
    const edits = [isObject(given) ? given['edits'] : given].flat().filter(isObject);
    // Ignore `clear_thinking`: Claude Code sends that edit in every request, and it does not limit
    // the length of the history.
    return edits.some(({ type }) => !stringFrom(type).startsWith('clear_thinking'));
  },
  leastTokensOf(messages, { system, instructions } = {}) {
    const items = messages.map(({ value }) => value);
    // The provider ignores all items before its own compaction item.
    const read = items.slice(items.findLastIndex(({ type }) => type === 'compaction') + 1);
    const texts = read.filter(({ type }) => type !== 'reasoning').flatMap(textsOf);
    const prompt = textsOf({ content: system ?? instructions });
    return leastTokensIn([...prompt, ...texts.map(withoutThoughts)].join('\n'));
  },
  isOpening: ({ type }) => type === undefined || OPENING.test(stringFrom(type)),
  isLast: ({ data }) => data === '[DONE]',
} satisfies Partial<Protocol>;

/** The reason why a response has ended, in any of the three APIs. */
export function stopReasonOf(response: JsonObject): unknown {
  return (
    firstChoice(response)?.finish_reason ??
    response['stop_reason'] ??
    asObject(response['incomplete_details'])['reason']
  );
}

/** Whether a model or its filter has refused to go on with an answer, in any of the three APIs. */
export function isRefusal({ messages, head }: Answer): boolean {
  const ending = endingOf(head['finish_reason'] ?? stopReasonOf(head));
  if (ending === 'refused' || ending === 'filtered') return true;
  return messages.some(({ parts }) => parts.some(({ type }) => type === 'refusal'));
}

/**
 * Drops the tools with `defer_loading`, which are not in the prompt until a tool search finds them.
 * From then on, the reported usage accounts for their size.
 */
function loadedTools(tools: unknown): unknown {
  if (!Array.isArray(tools)) return tools;
  return tools.filter(isLoaded).map((tool) => {
    const members = asObject(tool)['tools'];
    return Array.isArray(members) ? { ...tool, tools: members.filter(isLoaded) } : tool;
  });
}

function isLoaded(tool: unknown): boolean {
  return asObject(tool)['defer_loading'] !== true;
}

/** Strips `<think>` sections, because chat templates leave them out of earlier answers. */
function withoutThoughts(text: string): string {
  return text.split('</think>').at(-1) ?? '';
}

function firstChoice({
  choices,
}: JsonObject): { error?: unknown; finish_reason?: unknown; message?: JsonObject } | undefined {
  return Array.isArray(choices) ? choices.find(isObject) : undefined;
}

/** The texts of a message, or of a call's output. */
function textsOf({ content, output }: JsonObject): string[] {
  const parts: unknown[] = [content ?? output].flat();
  return parts
    .flatMap((part) => (isObject(part) && part['type'] === 'tool_result' ? part['content'] : part))
    .map((part) => (isObject(part) ? part['text'] : part))
    .filter((text) => typeof text === 'string');
}
