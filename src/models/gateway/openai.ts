/** The rules that OpenAI's APIs have in common. */
import { isObject, type JsonObject } from '../../base/json.ts';
import type { Protocol } from './protocol.ts';

export const openai = {
  credentialHeaders: ['authorization', 'openai-organization', 'openai-project'],
  answerHeaders:
    /^(?:x-ratelimit-|retry-after|x-should-retry$|x-request-id$|openai-(?:version|model|processing-ms)$|content-type$)/,
  modelOf: ({ model }) => (typeof model === 'string' ? model : ''),
  errorOf({ error }: JsonObject) {
    if (!error) return null;
    return isObject(error) ? error : {};
  },
  userOf({ user, safety_identifier }) {
    const id = user ?? safety_identifier;
    return typeof id === 'string' ? id : null;
  },
  isStreamed: ({ stream }) => stream === true,
  roomOf({ max_completion_tokens, max_output_tokens, max_tokens, tools = '', instructions = '' }) {
    const asked = Number(max_completion_tokens ?? max_output_tokens ?? max_tokens);
    const fixedChars = JSON.stringify([tools, instructions]).length;
    return { answerTokens: asked > 0 ? asked : null, fixedChars };
  },
  isLast: ({ data }) => data === '[DONE]',
} satisfies Partial<Protocol>;
