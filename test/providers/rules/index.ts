/**
 * Stateless checkers for the message history of a provider request. Each throws on the first
 * broken rule. They must not import from src, which they judge.
 *
 * Each rule names its source: a page or a package type. "Reported" marks an error that users
 * published but no page describes. "Precaution" marks a rule that may be stricter than the API.
 */
import { assertAiSdk } from './ai-sdk.ts';
import { assertAnthropic } from './anthropic.ts';
import { assertBedrock } from './bedrock.ts';
import { assertGemini } from './gemini.ts';
import { assertWellFormed, fields, type Json, type Request } from './json.ts';
import { assertOpenAIResponses } from './openai-responses.ts';
import { assertOpenAI } from './openai.ts';

export {
  assertAiSdk,
  assertAnthropic,
  assertBedrock,
  assertGemini,
  assertOpenAI,
  assertOpenAIResponses,
  type Request,
};

export const RULES = {
  openai: assertOpenAI,
  'openai-responses': assertOpenAIResponses,
  anthropic: assertAnthropic,
  'ai-sdk': assertAiSdk,
  gemini: assertGemini,
  bedrock: assertBedrock,
};

/** A request as JSON texts. */
interface Rendering {
  readonly system: string | null;
  readonly messages: readonly string[];
}

/** A rendering as members of an answer's JSON object. */
export function membersOf({ system, messages }: Rendering): string {
  return `${system === null ? '' : `"system":${system},`}"messages":[${messages.join(',')}]`;
}

/** The request in the parsed answer of a read, whatever the format calls its members. */
export function requestIn(answer: Readonly<Record<string, unknown>>): Request {
  const { system, instructions, systemInstruction, messages, input, contents } = answer;
  return {
    system: system ?? instructions ?? systemInstruction,
    messages: messages ?? input ?? contents,
  } as Request;
}

export function requestOf(rendering: Rendering): Request {
  const system: Json | undefined =
    rendering.system === null ? undefined : JSON.parse(rendering.system);
  const messages = rendering.messages.map((text) => fields(JSON.parse(text), 'message'));
  assertWellFormed(system);
  assertWellFormed(messages);
  return { system, messages };
}
