/**
 * Restores Responses items from the layout of the Agents SDK for JavaScript (`protocol` in
 * @openai/agents-core). It renames the fields that it reads and moves the rest to `providerData`.
 */
import { stringFrom } from '../base/json.ts';
import { asObject, isObject, objectOf, objectsOf, partOf, stringOf } from './json.ts';
import type { JsonObject } from './json.ts';
import type { MessagePart } from './stored-parts.ts';

/** Members with renamed fields inside. Others may hold the user's names, as schemas do. */
const NESTED: ReadonlySet<string> = new Set([
  'caller',
  'action',
  'operation',
  'outcome',
  'output',
  'tools',
]);

/** A part that is a whole item. It keeps its pairing. */
export function fromAgentsItem(part: MessagePart): MessagePart {
  const item = itemOf(part.value);
  return item === null ? part : { ...part, ...partOf(item), isItem: true };
}

/** Fields of an item or of a content part, by the names of the API. */
export function agentsFields({ providerData, ...own }: JsonObject): JsonObject {
  const { encryptedContent, ...extra } = asObject(providerData);
  const encrypted = encryptedContent === undefined ? {} : { encrypted_content: encryptedContent };
  // The SDK's Chat Completions model keeps the message or the call of that API here.
  const isOfChat = 'role' in extra || 'function' in extra;
  return { ...(isOfChat ? {} : extra), ...encrypted, ...renamed(own) };
}

/** Null leaves the part to the readers of foreign layouts. */
function itemOf(stored: JsonObject): JsonObject | null {
  const fields = agentsFields(stored);
  const { output, name: _name, namespace: _namespace, ...rest } = fields;
  switch (stored['type']) {
    case 'reasoning': {
      if (stringOf(fields, 'encrypted_content') === '') return null;
      const { content: _content, raw_content: _raw, ...head } = fields;
      const summary = objectsOf(stored, 'content').map((part) => ({
        type: 'summary_text',
        text: stringOf(part, 'text'),
      }));
      return { ...head, summary };
    }
    case 'function_call_result': {
      const text = isObject(output) && output['type'] === 'text' ? output['text'] : output;
      return typeof text === 'string'
        ? { ...rest, type: 'function_call_output', output: text }
        : null;
    }
    case 'computer_call_result': {
      if (!isObject(output)) return null;
      const screenshot = { type: 'computer_screenshot', image_url: stringOf(output, 'data') };
      return { ...rest, type: 'computer_call_output', output: screenshot };
    }
    case 'program_output':
      return { ...rest, result: output ?? '' };
    case 'hosted_tool_call':
      return hostedItem(stored);
    case 'unknown': {
      // The log does not pair these, so a cut could separate a call from its output.
      const item = objectOf(stored, 'providerData') ?? {};
      return 'type' in item && !('call_id' in item) ? item : null;
    }
    default:
      return fields;
  }
}

function hostedItem({ providerData, name, status, output, ...own }: JsonObject): JsonObject | null {
  if (!isObject(providerData)) return null;
  const type = stringOf(providerData, 'type') || stringFrom(name);
  const isMcp = type.startsWith('mcp_');
  if (!isMcp && !type.endsWith('_call')) return null;
  return {
    ...renamed(own),
    ...providerData,
    type,
    // The SDK gives every MCP item the status "completed".
    ...(isMcp || status === undefined ? {} : { status }),
    ...(output === undefined ? {} : { [isMcp ? 'output' : 'result']: output }),
  };
}

function renamed(object: JsonObject): JsonObject {
  const inner = (value: unknown): unknown => (isObject(value) ? renamed(value) : value);
  const entries = Object.entries(object).filter(([name]) => name !== 'providerData');
  return Object.fromEntries(
    entries.map(([name, value]) => {
      if (NESTED.has(name)) return [name, Array.isArray(value) ? value.map(inner) : inner(value)];
      return [name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`), value];
    }),
  );
}
