/**
 * OpenAI's Responses API: `instructions` and `input` (ResponseInputItem in the package openai).
 *
 * Reasoning is sent whatever happened before it. OpenAI keeps it after a cut, and after an edit its newer models remove it without
 * an error (developers.openai.com, "Keep the prefix unchanged"). Leaving it out here would also cost the items after it their ids.
 */
import { isAsyncCall } from '../../messages/must-keep.ts';
import { CHAT_FIELDS } from '../../messages/part-types.ts';
import { type MessageRow } from '../../contexts/index.ts';
import { agentsFields, fromAgentsItem } from '../agents-items.ts';
import { isOpaque } from '../content.ts';
import { isBlank, isClientCall, mediaNote } from '../conversation.ts';
import type {
  Answered,
  AssistantItem,
  AssistantTurn,
  Call,
  Content,
  ProviderFormat,
  ReasoningContent,
  Sent,
  Turn,
} from '../conversation.ts';
import { OPENAI_FILES } from '../file-limits.ts';
import { toolName } from '../ids.ts';
import { LAYOUT, isItem, itemPrefix } from '../items.ts';
import {
  asObject,
  isObject,
  objectOf,
  objectsOf,
  partOf,
  quote,
  stringOf,
  withMembers,
} from '../json.ts';
import type { JsonObject, StoredPart } from '../json.ts';
import { sentItems } from '../omissions.ts';
import { responsesSpeller } from '../spelling/responses-speller.ts';
import { metadataOf, speakerOf } from '../stored-parts.ts';
import type { MessagePart } from '../stored-parts.ts';
import { withUsableTools } from './tool-servers.ts';
import { contentOf, outcomeOf } from '../tools.ts';
import { hasNewType, newBlocksIn } from './own-blocks.ts';
import { inputContent, isInputBlock, isReadable } from './responses-blocks.ts';

/**
 * The limit on a tool's name, from FunctionCallOutputItemParam in github.com/openai/openai-openapi.
 */
const NAME_UNITS_MAX = 128;
const ID = /^[a-zA-Z0-9][\w-]{0,63}$/;
/** Types whose `id` is required. */
const NEEDS_ID =
  /^((web_search|file_search|code_interpreter|image_generation|computer|local_shell|clock|video_metadata|video_read|mcp)_call|mcp_list_tools|mcp_approval_request|program)$/;
/** Items that hold only for one request, or while OpenAI stores a response. */
const TRANSIENT: ReadonlySet<string> = new Set(['compaction_trigger', 'item_reference']);
/** Fields of outputs that inputs lack (toResponseInputItems in the package openai), and those of the Agents SDKs. */
const ADDED: ReadonlySet<string> = new Set([
  'created_by',
  'parsed',
  'parsed_arguments',
  'async_',
  'providerData',
  'provider_data',
  CHAT_FIELDS,
]);

export const openaiResponses: ProviderFormat = {
  members: { system: 'instructions', messages: 'input' },
  render: (turns, sent, { keepsSpelling }) => {
    // Only the system text that opens the window becomes `instructions`: later text would change the prefix.
    const start = sent.has('item')
      ? 0
      : turns.findIndex((turn) => turn.role !== 'system' || turn.isDeveloper || turn.isNote);
    const system = (start === -1 ? turns : turns.slice(0, start)).flatMap((turn) =>
      turn.role === 'system' ? turn.texts : [],
    );
    if (start !== -1) sent.set('item');
    const items = start === -1 ? [] : turns.slice(start).flatMap((turn) => inputOf(turn, sent));
    // The gateway's request may have the credentials that the log lacks.
    const messages = keepsSpelling ? items : items.flatMap((item) => withUsableTools(item) ?? []);
    return { system: system.length === 0 ? null : quote(system.join('\n\n')), messages };
  },
  speller: responsesSpeller,
  systemSeparator: '\\n\\n',
  hasSystemMessages: true,
  idUnitsMax: 64,
  fileLimits: OPENAI_FILES,
  sendsFile: (media, { isAnswer }) => !isAnswer && isReadable(media),
  // Without its encrypted content, reasoning is valid only while OpenAI stores the response.
  acceptsReasoning: ({ encrypted }) => encrypted !== '',
  acceptsPlain: () => true,
  itemsOf,
  isVerbatim,
  isOwnBlock: (block) => isInputBlock(block) && hasNewType(block),
  isOwnMessage: (parts) => parts.every(({ kind }) => kind === 'message'),
  ownBlocksOf: ({ kind, value }) =>
    /^(?:function|custom_tool)_call_output$/.test(kind) ? newBlocksIn(value['output']) : [],
  needsId: ({ kind }) => NEEDS_ID.test(kind),
  serves: ({ part, origin }, result) =>
    part.kind === 'program' &&
    isItem(part.value) &&
    !origin.isDetached &&
    (result === null || result.kind === 'program_output'),
};

/** Sessions and the Conversations API store the content of a message item as parts, and its other fields in the metadata. */
function itemsOf(parts: readonly MessagePart[], row: MessageRow): readonly MessagePart[] {
  const { openai, openai_agents: agents } = objectOf(metadataOf(row), LAYOUT) ?? {};
  if (agents === null) return parts.map(fromAgentsItem);
  const head = isObject(agents) ? agentsFields(agents) : openai;
  const [first] = parts;
  const content = parts.map(({ kind, value }) => {
    if ((kind === 'text' || kind === 'input_text') && isObject(head))
      return { ...value, type: 'output_text', annotations: [] };
    return isObject(agents) ? agentsFields(value) : value;
  });
  if (
    first !== undefined &&
    speakerOf(row) === 'assistant' &&
    isOutput(content, isObject(head)) &&
    parts.every(({ callId }) => callId === '')
  ) {
    return [
      {
        ...first,
        ...partOf({ type: 'message', ...asObject(head), role: 'assistant', content }),
      },
    ];
  }
  return parts.map((part) =>
    (head === null && parts.length === 1) || isItem(part.value) ? { ...part, isItem: true } : part,
  );
}

function isVerbatim(part: MessagePart): boolean {
  const { kind, value } = part;
  if (kind === 'message') return value['role'] === 'assistant' && isOutput(value['content'], true);
  // Calls and outputs come here only without their call id.
  if (
    part.isItem !== true ||
    TRANSIENT.has(kind) ||
    kind === 'reasoning' ||
    kind === 'function_call' ||
    kind.endsWith('_call_output')
  )
    return false;
  if (kind.startsWith('mcp_')) return 'server_label' in value || 'approve' in value;
  return ['compaction', 'configuration_update', 'additional_tools'].includes(kind)
    ? isOpaque(part) && !('content' in value)
    : true;
}

/**
 * Whether the content is the model's output. `isOfItem`: it is known to belong to a message item.
 */
function isOutput(content: unknown, isOfItem: boolean): boolean {
  const isPart = (part: JsonObject): boolean =>
    part['type'] === 'refusal'
      ? typeof part['refusal'] === 'string'
      : part['type'] === 'output_text' && typeof part['text'] === 'string';
  const isNew = (part: JsonObject): boolean =>
    (isOfItem || stringOf(part, 'type').startsWith('output_')) && hasNewType(part);
  return (
    Array.isArray(content) &&
    content.length > 0 &&
    content.every((part) => isObject(part) && (isPart(part) || isNew(part)))
  );
}

/** The items for a user's content. The outputs of asynchronous calls become items of their own. */
function userItems(content: readonly Content[]): string[] {
  const callOf = (item: Content) =>
    item.type === 'text' && item.later?.after === 'async' ? item.later.call : undefined;
  const outputs = content.flatMap((item) => callOf(item) ?? []).map(madeOutput);
  const rest = content.filter((item) => callOf(item) === undefined);
  if (outputs.length > 0 && rest.length === 0) return outputs;
  return [...outputs, message('user', inputContent(rest))];
}

function inputOf(turn: Turn, sent: Sent): string[] {
  switch (turn.role) {
    case 'system':
      return [message(turn.isDeveloper ? 'developer' : 'system', quote(turn.texts.join('\n\n')))];
    case 'user':
      return userItems(turn.content);
    case 'assistant':
      return new AnswerWriter(sent).write(turn);
  }
}

/** Writes one answer, and then the outputs of its calls. */
class AnswerWriter {
  readonly #sent: Sent;
  readonly #items: string[] = [];
  readonly #outputs: string[] = [];
  /** Reasoning that is held back until the item that it led to is known. */
  #reasoning: ReasoningContent[] = [];
  /** Reasoning was sent without its id, so the items after it must not have theirs. */
  #isAnonymous = false;

  constructor(sent: Sent) {
    this.#sent = sent;
  }

  write(turn: AssistantTurn): string[] {
    for (const item of sentItems(turn, openaiResponses)) {
      if (item.type === 'reasoning' && item.isAccepted === true) {
        this.#items.push(this.#plainReasoning(item));
      } else if (item.type === 'reasoning') {
        if (this.#reasoning.length === 0) this.#isAnonymous = false;
        // @ai-sdk/openai repeats the encrypted content in each part of a summary.
        if (this.#reasoning.at(-1)?.encrypted !== item.encrypted) this.#reasoning.push(item);
        this.#isAnonymous ||= !this.#isFree(item.part);
      } else {
        this.#add(item);
      }
    }
    return [...this.#items, ...this.#outputs];
  }

  #add(item: Exclude<AssistantItem, { readonly type: 'reasoning' }>): void {
    const hasId =
      (item.type === 'call' || item.type === 'verbatim') &&
      !item.origin.isDetached &&
      !this.#isAnonymous &&
      this.#isFree(item.part);
    const text = this.#item(item, hasId);
    if (text === null) return;
    // A message needs its id after reasoning that has one. @ai-sdk/openai sends calls without.
    if (this.#reasoning.length > 0 && !hasId && item.type !== 'call') this.#isAnonymous = true;
    for (const reasoning of this.#reasoning.splice(0))
      this.#items.push(this.#reasoningItem(reasoning));
    this.#items.push(text);
  }

  /** The JSON of one item; null if it refers to an item that is not sent. */
  #item(
    item: Exclude<AssistantItem, { readonly type: 'reasoning' }>,
    hasId: boolean,
  ): string | null {
    if (item.type === 'call') return this.#call(item, hasId);
    if (item.type === 'media') return message('assistant', quote(mediaNote(item)));
    if (item.type === 'text') return message('assistant', quote(item.text), phaseIn(item.options));
    const { part } = item;
    const request = stringOf(part.value, 'approval_request_id');
    const isAsked = this.#sent.has(`id ${request}`);
    if (part.kind === 'program_output')
      return this.#sent.has(`program ${part.callId}`) ? this.#asStored(part, true) : null;
    // The log does not pair tool searches of the Agents SDK for JavaScript, so a cut can take the call alone.
    const search = stringOf(part.value, 'call_id');
    if (part.kind === 'tool_search_call') this.#sent.set(`search ${search}`);
    if (part.kind === 'tool_search_output' && !this.#sent.has(`search ${search}`)) return null;
    if (
      part.kind === 'mcp_approval_response' &&
      !(isAsked && this.#sent.set(`approval ${request}`))
    )
      return null;
    return !hasId && NEEDS_ID.test(part.kind)
      ? null
      : this.#asStored(part, hasId, isAsked ? {} : { approval_request_id: null });
  }

  #call(call: Answered<Call>, hasId: boolean): string {
    const { id, input, freeform, part } = call;
    const name = toolName(call.name, NAME_UNITS_MAX);
    const type = callTypeOf(call);
    const stored = storedOutputOf(call);
    const isOpen = isAsyncCall(part.value) && call.results.length === 0;
    const isAsStored =
      isComplete(call, { name, hasOutput: stored !== null }) &&
      cameAsItem(part) &&
      'call_id' in part.value &&
      (hasId || !NEEDS_ID.test(part.kind));
    if (!isAsStored) {
      if (!isOpen) this.#outputs.push(madeOutput(call));
      const member = freeform === null ? 'arguments' : 'input';
      return `{"type":"${type}","call_id":"${id}","name":"${name}","${member}":${quote(freeform ?? input)}${isOpen ? ',"async":true' : ''}}`;
    }
    const ids = { call_id: `"${id}"` };
    const text = this.#asStored(part, hasId, ids);
    if (!isClientCall(call)) {
      this.#sent.set(`program ${id}`);
    } else if (stored) {
      const { result, members } = stored;
      this.#outputs.push(this.#asStored(result, this.#isFree(result), { ...ids, ...members }));
    } else if (!isOpen) {
      this.#outputs.push(madeOutput(call));
    }
    return text;
  }

  /**
   * Writes unencrypted reasoning with the fields that each reader needs: `content` for llama.cpp,
   * an `id` for vLLM, and `summary` and `provider_data` for the Agents SDK for Python.
   */
  #plainReasoning({ part: { kind, value }, text }: ReasoningContent): string {
    const count = Number(this.#sent.get('plain reasoning') ?? 0) + 1;
    this.#sent.set('plain reasoning', String(count));
    const isOwn = kind === 'reasoning' && Array.isArray(value['summary']);
    const { id = `rs_${count}`, summary = [], content, ...rest } = isOwn ? value : {};
    const hasContent = Array.isArray(content) && content.length > 0;
    const item = {
      type: 'reasoning',
      id,
      summary,
      ...rest,
      content: hasContent ? content : [{ type: 'reasoning_text', text }],
    };
    return withMembers(JSON.stringify(item), (_, json) => (json === 'null' ? null : json));
  }

  #reasoningItem({ part, text, encrypted }: ReasoningContent): string {
    // The API answers "Expected an array with maximum length 0" to plain `content`.
    if (isItem(part.value) && 'encrypted_content' in part.value)
      return this.#asStored(part, !this.#isAnonymous && this.#isFree(part), { content: '[]' });
    return `{"type":"reasoning","summary":[${isBlank(text) ? '' : `{"type":"summary_text","text":${quote(text)}}`}],"encrypted_content":${quote(encrypted)}}`;
  }

  /**
   * Whether an item can be sent with its id. The API refuses a repeated id ("Duplicate item found
   * with id") and a wrong prefix ("Expected an ID that begins with").
   */
  #isFree({ value }: StoredPart): boolean {
    const id = stringOf(value, 'id');
    const prefix = itemPrefix(value);
    return (
      ID.test(id) &&
      (prefix === 'item_' || id.startsWith(prefix.slice(0, -1))) &&
      !this.#sent.has(`id ${id}`)
    );
  }

  /** An item as it was stored, unknown fields too. `changes`: other JSON texts for its members; null leaves one out. */
  #asStored(
    { kind, value, text }: StoredPart,
    hasId: boolean,
    changes: Readonly<Record<string, string | null>> = {},
  ): string {
    if (hasId) this.#sent.set(`id ${stringOf(value, 'id')}`);
    const program = stringOf(objectOf(value, 'caller') ?? {}, 'caller_id');
    const nested = kind === 'message' ? 'content' : kind === 'shell_call_output' ? 'output' : null;
    return withMembers(text, (name, member) => {
      if (
        ADDED.has(name) ||
        (name === 'id' && !hasId) ||
        (name === 'caller' && program !== '' && !this.#sent.has(`program ${program}`))
      )
        return null;
      // Python's model_dump() writes null for absent fields, which these do not allow.
      if (member === 'null') return ['status', 'namespace', 'async'].includes(name) ? null : member;
      if (name === nested)
        return `[${objectsOf(value, name)
          .map((inner) =>
            withMembers(JSON.stringify(inner), (field, json) => (ADDED.has(field) ? null : json)),
          )
          .join(',')}]`;
      return Object.hasOwn(changes, name) ? (changes[name] ?? null) : member;
    });
  }
}

function message(role: string, content: string, phase = ''): string {
  const labelled = phase === '' ? '' : `,"phase":${quote(phase)}`;
  return `{"type":"message","role":"${role}","content":${content}${labelled}}`;
}

/** The phase of a text, from its options of the AI SDK; '' for none. */
function phaseIn(options: string): string {
  if (!options.includes('"phase"')) return '';
  const { openai, azure } = asObject(JSON.parse(options));
  return stringOf(asObject(openai ?? azure), 'phase');
}

function cameAsItem(part: StoredPart & Pick<MessagePart, 'isItem'>): boolean {
  return part.isItem === true || isItem(part.value);
}

function callTypeOf({ freeform }: Call): string {
  return freeform === null ? 'function_call' : 'custom_tool_call';
}

/** The result that can be sent as it is stored, and its members that change; null if there is none. */
function storedOutputOf(call: Answered<Call>) {
  const { kind } = call.part;
  const [result, other] = call.results;
  // The output of a computer call must be a screenshot: a note needs a function call.
  const [screenshot] = kind === 'computer_call' ? contentOf(outcomeOf(call)) : [];
  const changed = screenshot?.isChanged === true ? screenshot.part : undefined;
  if (changed === null || result === undefined || other !== undefined) return null;
  const isOfCall = result.kind.replace(/(_call)?_output$/, '') === kind.replace(/_call$/, '');
  if (!isOfCall || !cameAsItem(result)) return null;
  const { output } = result.value;
  if (kind === callTypeOf(call) && typeof output !== 'string') {
    if (!Array.isArray(output)) return null;
    return { result, members: { output: inputContent(contentOf(outcomeOf(call))) } };
  }
  return { result, members: changed === undefined ? {} : { output: changed.text } };
}

/**
 * Whether a call can be sent with an output. Only functions and custom tools accept one that is
 * made up here.
 */
function isComplete(call: Answered<Call>, known: { name: string; hasOutput: boolean }): boolean {
  const { kind, value } = call.part;
  if (kind === callTypeOf(call))
    return (
      value['name'] === known.name && typeof (call.freeform ?? value['arguments']) === 'string'
    );
  if (call.isServed) return true;
  return known.hasOutput && call.id === call.storedId && kind !== 'custom_tool_call';
}

function madeOutput(call: Call): string {
  const output = inputContent(contentOf(outcomeOf(call)));
  return `{"type":"${callTypeOf(call)}_output","call_id":"${call.id}","output":${output}}`;
}
