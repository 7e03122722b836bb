/** The rules that OpenAI's APIs have in common. */
import { isObject, type JsonObject } from '../../base/json.ts';
import { hasValue } from '../../base/parts/chat-messages.ts';
import { leastTokensIn } from '../../models/index.ts';
import type { Protocol } from './protocol.ts';

/** A quotation mark within a string has a backslash, so only a member matches. */
const UNCOUNTED = /"(?:file_url|file_id|file_data|video_url|input_audio)":/;
const OPENING = /^response\.(?:created|in_progress|queued)$/;

export const openai = {
  answerHeaders:
    /^(?:x-ratelimit-|retry-after|x-should-retry$|(?:x-|apim-)?request-id$|anthropic-ratelimit-|x-litellm-(?:call-id|response-cost)$|x-codex-turn-state$|openai-(?:version|model|processing-ms)$|content-(?:type|disposition)$)/,
  modelOf: ({ model }) => (typeof model === 'string' ? model : ''),
  errorOf(response: JsonObject) {
    // vLLM's errors can stand alone, and OpenRouter's within a choice.
    if (response['object'] === 'error') return response;
    const error = response['error'] || firstChoice(response)?.error;
    if (!error) return null;
    return isObject(error) ? error : { message: error };
  },
  hasOutput(response) {
    const { role: _, ...said } = { role: '', ...firstChoice(response)?.message };
    return [response['output'], ...Object.values(said)].some(hasValue);
  },
  userOf({ user, safety_identifier }) {
    const id = user === '' ? safety_identifier : (user ?? safety_identifier);
    return typeof id === 'string' || typeof id === 'number' ? String(id) : null;
  },
  isStreamed: ({ stream }) => stream === true,
  roomOf({ max_completion_tokens, max_output_tokens, max_tokens, tools = '', instructions = '' }) {
    const asked = Number(max_completion_tokens ?? max_output_tokens ?? max_tokens);
    const fixedChars = JSON.stringify([tools, instructions]).length;
    return { answerTokens: asked > 0 ? asked : null, fixedChars };
  },
  hasUncounted: (window) => UNCOUNTED.test(window.toString('latin1')),
  isEditedByProvider({ context_management: given }) {
    // Anthropic's form also comes in Chat Completions, for LiteLLM.
    const edits = [isObject(given) ? given['edits'] : given].flat().filter(isObject);
    // Claude Code names the edit of thinking in every request, and that bounds no history.
    return edits.some(({ type }) => !String(type).startsWith('clear_thinking'));
  },
  leastTokensOf(messages) {
    const items = messages.map(({ value }) => value);
    // The provider reads nothing before its own compaction.
    const read = items.slice(items.findLastIndex(({ type }) => type === 'compaction') + 1);
    const texts = read.filter(({ type }) => type !== 'reasoning').flatMap(textsOf);
    return leastTokensIn(texts.map(withoutThoughts).join('\n'));
  },
  isOpening: ({ type }) => type === undefined || OPENING.test(String(type)),
  isLast: ({ data }) => data === '[DONE]',
} satisfies Partial<Protocol>;

/** Templates leave out the thoughts of earlier answers. */
function withoutThoughts(text: string): string {
  return text.split('</think>').at(-1) ?? '';
}

function firstChoice({
  choices,
}: JsonObject): { error?: unknown; message?: JsonObject } | undefined {
  return Array.isArray(choices) ? choices.find(isObject) : undefined;
}

/** Of a message, or of the output of a call. */
function textsOf({ content, output }: JsonObject): string[] {
  const parts: unknown[] = [content ?? output].flat();
  return parts
    .map((part) => (isObject(part) ? part['text'] : part))
    .filter((text) => typeof text === 'string');
}
