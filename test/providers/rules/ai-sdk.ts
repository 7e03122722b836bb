/**
 * Rules of the AI SDK's ModelMessage, as JSON. Names are those of the package `ai`.
 * The provider is unknown, so ids, order and blank text follow the strictest one.
 */
import { ANTHROPIC_LIMITS, assertFiles } from './files.ts';
import {
  addUnique,
  check,
  fields,
  isFields,
  isSet,
  list,
  matching,
  nonBlank,
  objects,
  refuse,
  string,
  type Fields,
  type Request,
  type Value,
} from './json.ts';

const ID = /^[a-zA-Z0-9_-]{1,40}$/;

// modelMessageSchema. It ignores unknown fields.
const PARTS = new Map<Value, RegExp>([
  ['user', /^(text|image|file)$/],
  ['assistant', /^(text|file|custom|reasoning(-file)?|tool-(call|result|approval-request))$/],
  ['tool', /^tool-(result|approval-response)$/],
]);

/** State of one pass over a request. Open calls map their id to the tool name. */
class Scan {
  readonly ids = new Set<string>();
  readonly due = new Map<Value, string>();
  readonly providerCalls = new Map<Value, string>();
  readonly approvals = new Map<Value, string>();
}

export function assertAiSdk({ system, messages }: Request): void {
  assertFiles({ system, messages }, ANTHROPIC_LIMITS);
  if (isFields(system)) {
    // systemModelMessageSchema.
    matching(system['role'], /^system$/, 'role');
    assertOptions(system);
  }
  if (system !== undefined) nonBlank(isFields(system) ? system['content'] : system, 'system');
  check(messages.length === 0 || messages[0]?.['role'] === 'user', 'the user is first');
  const scan = new Scan();
  for (const message of messages) {
    const { role, content } = message;
    const types = PARTS.get(role) ?? refuse('a message has a known role', role);
    // MissingToolResultsError.
    if (role !== 'tool') check(scan.due.size === 0, 'results directly follow their calls', message);
    // Anthropic, page server-tools.
    if (role === 'user') check(scan.providerCalls.size === 0, 'a provider call ends in its turn');
    assertOptions(message);
    const parts: readonly Fields[] =
      typeof content === 'string' ? [{ type: 'text', text: content }] : list(content, 'content');
    for (const part of parts) assertPart(part, matching(part['type'], types, 'a part type'));
    if (role === 'assistant') assertAssistant(parts, scan);
    if (role === 'tool') assertTool(parts, scan, message === messages.at(-1));
  }
  check(scan.due.size === 0, 'every call has a result');
}

/** providerMetadataSchema. */
function assertOptions({ providerOptions }: Fields): void {
  if (providerOptions === undefined) return;
  const options = fields(providerOptions, 'providerOptions');
  for (const provider in options) fields(options[provider], 'each member of providerOptions');
}

/** The schemas of prompt/content-part.ts. */
function assertPart(part: Fields, type: string): void {
  assertOptions(part);
  switch (type) {
    case 'text':
      return void nonBlank(part['text'], 'text');
    case 'reasoning':
      return void string(part['text'], 'text');
    case 'custom':
      return void matching(part['kind'], /\./, 'kind');
    case 'file':
    case 'reasoning-file':
      return assertFile(part);
    case 'tool-result':
      return assertOutput(fields(part['output'], 'output'));
  }
}

/** filePartSchema, reasoningFilePartSchema. The tag `url` needs a URL object, which JSON lacks. */
function assertFile(part: Fields): void {
  string(part['mediaType'], 'mediaType');
  if (typeof part['data'] === 'string') return;
  const data = fields(part['data'], 'data');
  const tags = part['type'] === 'file' ? /^(data|text|reference)$/ : /^data$/;
  const tag = matching(data['type'] ?? 'reference', tags, 'the tag of file data');
  if (tag !== 'reference') return void string(data[tag], tag);
  const reference = isSet(data['type']) ? fields(data['reference'], 'reference') : data;
  for (const provider in reference) string(reference[provider], 'a file id');
}

/** outputSchema. */
function assertOutput(output: Fields): void {
  assertOptions(output);
  if (output['type'] !== 'content') return;
  for (const part of objects(output['value'], 'value')) {
    if (part['type'] !== 'file') continue;
    check(isFields(part['data']) && isSet(part['data']['type']), 'an output file has tagged data');
    assertFile(part);
  }
}

function hasItemId({ providerOptions: options }: Fields): boolean {
  const openai = isFields(options) ? (options['openai'] ?? options['azure']) : undefined;
  return isFields(openai) && isSet(openai['itemId']);
}

function assertAssistant(parts: readonly Fields[], scan: Scan): void {
  check(parts.at(-1)?.['type'] !== 'reasoning', 'reasoning is never last');
  let afterStoredReasoning = false;
  for (const part of parts) {
    const { type, toolCallId: id } = part;
    if (type === 'tool-call') {
      // convertToLanguageModelPrompt: a call that the provider runs needs no tool message.
      const byProvider = part['providerExecuted'] === true;
      addUnique(scan.ids, byProvider ? nonBlank(id, 'a call id') : matching(id, ID, 'a call id'));
      fields(part['input'], 'input');
      (byProvider ? scan.providerCalls : scan.due).set(id, nonBlank(part['toolName'], 'toolName'));
    } else if (type === 'tool-result') {
      closeCall(part, scan.providerCalls);
    } else if (type === 'tool-approval-request') {
      check(!scan.approvals.has(part['approvalId']), 'an approval is about one call', part);
      scan.approvals.set(part['approvalId'], string(id, 'toolCallId'));
    } else if (type === 'text' && afterStoredReasoning) {
      // @ai-sdk/openai refers to the stored reasoning, which needs its following item.
      check(hasItemId(part), 'text after stored reasoning keeps its itemId', part);
    }
    afterStoredReasoning = type === 'reasoning' && hasItemId(part);
  }
}

function closeCall(result: Fields, open: Map<Value, string>): void {
  const name = string(result['toolName'], 'toolName');
  check(open.get(result['toolCallId']) === name, 'a result answers an open call by name', result);
  open.delete(result['toolCallId']);
}

function assertTool(parts: readonly Fields[], scan: Scan, isLast: boolean): void {
  for (const part of parts) {
    if (part['type'] === 'tool-result') {
      const isDenial = fields(part['output'], 'output')['type'] === 'execution-denied';
      const byProvider = isDenial && scan.providerCalls.has(part['toolCallId']);
      closeCall(part, byProvider ? scan.providerCalls : scan.due);
      continue;
    }
    const id = scan.approvals.get(part['approvalId']);
    if (scan.providerCalls.has(id)) continue;
    // collectToolApprovals reads only the last message.
    check(scan.due.has(id) && isLast, 'a decision follows its request and ends the window', part);
    if (part['approved'] === true) scan.due.delete(id);
  }
  check(scan.due.size === 0, 'all results are in one message');
}
