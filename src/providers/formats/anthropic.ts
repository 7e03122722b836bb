/** Anthropic's Messages API: `system` and `messages`, whose roles alternate. Pages are at platform.claude.com, types in @anthropic-ai/sdk. */
import { hasValue } from '../../messages/chat-messages.ts';
import { asStored, citationsOf, contentBlock, hasOtherSource, isAudioBlock, mayHaveBlocks, mediaBlock, noteSources, resultBlock } from './anthropic-blocks.ts';
import { hasNewType, newBlocksIn } from './own-blocks.ts';
import { changeOf, fieldsIn, isToolChange, textsOfPart } from './system-changes.ts';
import { bedrockSeal, isAnswerOfClaude, isOpaque } from '../content.ts';
import { OPENING, isClientCall, isSigned, mediaNote, withoutTrailingSpace } from '../conversation.ts';
import type { AssistantItem, AssistantTurn, Call, Content, ProviderFormat, ReasoningContent, Rendering, Sent, Turn } from '../conversation.ts';
import { ANTHROPIC_FILES } from '../file-limits.ts';
import { toolName } from '../ids.ts';
import { isObject, objectOf, quote, stringOf, textBlock } from '../json.ts';
import type { StoredPart } from '../json.ts';
import { sentItems } from '../omissions.ts';
import { anthropicSpeller } from '../spelling/anthropic-speller.ts';

/** "Create a Message": `name` of tool_use, `id` of server_tool_use. */
const NAME_UNITS_MAX = 200;
const SERVER_ID = /^srvtoolu_\w+$/;

/** The system prompt goes to `system`, one block for each text. */
export const anthropic: ProviderFormat = {
  members: { system: 'system', messages: 'messages' },
  render: (turns, sent) => new AnthropicWriter(sent).render(turns),
  speller: anthropicSpeller,
  systemSeparator: ',',
  // Models before Opus 4.8 answer "role 'system' is not supported on this model".
  hasSystemMessages: false,
  // The API has no limit, and its own ids are shorter. Another limit would change the prefix of running conversations.
  idUnitsMax: 40,
  fileLimits: ANTHROPIC_FILES,
  sendsFile: (media, { isAnswer }) => !isAnswer && mediaBlock(media) !== null,
  // ThinkingBlockParam requires the signature. One of Bedrock may be another model's.
  acceptsReasoning: (item) => isSigned(item) && bedrockSeal(item.part) === null,
  acceptsPlain: () => true,
  thinkingLayout: 'blocks',
  // Members of BetaContentBlock that no other provider has.
  isVerbatim: (part) => (['fallback', 'mcp_tool_listing'].includes(part.kind) ? isOpaque(part) : part.kind === 'connector_text' || (part.kind === 'container_upload' && 'file_id' in part.value)),
  changeIn: (parts, metadata) => {
    const { clear_at, output_config } = fieldsIn('anthropic', metadata);
    const isOwn = (part: StoredPart): boolean => isToolChange(part) && part.native === undefined;
    if (!parts.some(isOwn) && (clear_at ?? 'never') === 'never' && !hasValue(output_config)) return null;
    return changeOf(parts.flatMap((part) => (isOwn(part) ? asStored(part) : textsOfPart(part).map(textBlock))), { clear_at, output_config });
  },
  isOwnBlock: hasOtherSource,
  // Frameworks keep Claude's signatures in parts of the type `reasoning`.
  isOwnMessage: (parts) => isAnswerOfClaude(parts.filter(({ kind }) => !kind.endsWith('reasoning'))),
  ownBlocksOf: (result) => (mayHaveBlocks(result) ? newBlocksIn(result.value['content'], (block) => hasNewType(block) || hasOtherSource(block) || isAudioBlock(block)) : []),
  serves: ({ id, part: { kind, value } }, result) => {
    const isCall = kind === 'mcp_tool_use' ? typeof value['server_name'] === 'string' : kind === 'server_tool_use' && SERVER_ID.test(id);
    return isCall && isObject(value['input']) && (result === null || result.kind.endsWith('_tool_result'));
  },
};

/** Writer of `system` and of `messages` whose roles alternate. Bedrock's Converse has the same outline, with other blocks. */
export abstract class BlockWriter {
  protected readonly sent: Sent;
  /** Blocks are JSON texts. No message is empty. A system message has its whole JSON as its only block. */
  protected readonly messages: { readonly role: Turn['role']; readonly blocks: string[] }[] = [];
  protected abstract readonly format: ProviderFormat;
  protected abstract readonly textBlock: (text: string) => string;

  constructor(sent: Sent) {
    this.sent = sent;
  }

  render(turns: readonly Turn[]): Rendering {
    const system = turns.flatMap((turn) => (turn.role === 'system' ? turn.texts.map(this.textBlock) : []));
    for (const turn of turns) {
      if (turn.role === 'system' && turn.change !== undefined) this.messages.push({ role: 'system', blocks: [turn.change.json] });
      if (turn.role === 'user') this.addUser(turn.content);
      if (turn.role === 'assistant') this.#addAssistant(turn);
    }
    return {
      system: system.length === 0 ? null : `[${system.join(',')}]`,
      messages: this.messages.map(({ role, blocks }) => (role === 'system' ? blocks.join() : `{"role":"${role}","content":[${blocks.join(',')}]}`)),
    };
  }

  protected abstract addUser(content: readonly Content[]): void;
  /** `isPrefill`: the model is to continue the item, whose text must not end in white space. */
  protected abstract answerBlock(item: AssistantItem, isPrefill: boolean, turn: AssistantTurn): string;
  protected abstract resultBlock(call: Call): string;

  protected push(role: 'user' | 'assistant', block: string): void {
    const last = this.messages.at(-1);
    if (last?.role === role) return void last.blocks.push(block);
    if (this.sent.set('message') && role === 'assistant') this.push('user', this.textBlock(OPENING));
    this.messages.push({ role, blocks: [block] });
  }

  #addAssistant(turn: AssistantTurn): void {
    const items = textBeforeCalls(sentItems(turn, this.format));
    for (const item of items) this.push('assistant', this.answerBlock(item, item === items.at(-1) && turn.next !== 'user', turn));
    for (const item of items) if (isClientCall(item)) this.push('user', this.resultBlock(item));
  }
}

class AnthropicWriter extends BlockWriter {
  protected readonly format = anthropic;
  protected readonly textBlock = textBlock;

  protected addUser(content: readonly Content[]): void {
    for (const item of content) {
      if (item.type === 'text' && item.later?.after === 'running') this.#addLaterResult(item.later.call);
      else this.push('user', this.#compaction(item) ?? contentBlock(item, this.sent));
    }
  }

  /** Results must come first in their message. */
  #addLaterResult(call: Call): void {
    const block = this.resultBlock(call);
    const last = this.messages.at(-1);
    const at = last?.role === 'user' ? last.blocks.findIndex((other) => !other.startsWith('{"type":"tool_result"')) : -1;
    if (at === -1) this.push('user', block);
    else last?.blocks.splice(at, 0, block);
  }

  protected resultBlock(call: Call): string {
    return resultBlock(call, this.sent);
  }

  protected answerBlock(item: AssistantItem, isPrefill: boolean, { isOfClaude }: AssistantTurn): string {
    switch (item.type) {
      case 'text': {
        const { part } = item;
        const text = isOfClaude && !isPrefill ? item.text : withoutTrailingSpace(item.text);
        if (!isOfClaude || part?.kind !== 'text' || part.value['text'] !== item.text) return this.#compaction(item) ?? textBlock(text);
        return asStored(part, { id: null, text: quote(text), citations: citationsOf(part, this.sent) });
      }
      case 'media':
        return textBlock(mediaNote(item));
      case 'reasoning':
        return thinkingBlock(item);
      case 'verbatim':
        noteSources(item.part, this.sent);
        return asStored(item.part, this.#caller(item.part));
      case 'call':
        return this.#call(item, isOfClaude);
    }
  }

  #call({ id, name, input, part, isServed }: Call, isOfClaude: boolean): string {
    const { kind, value } = part;
    if (isServed) this.sent.set(`call ${id}`);
    const isComplete = kind === 'tool_use' && 'id' in value && value['name'] === toolName(name, NAME_UNITS_MAX) && isObject(value['input']);
    const isVerbatim = isServed || (isComplete && (isOfClaude || value['caller'] != null || value['toolset_name'] != null));
    if (isVerbatim) return asStored(part, { id: `"${id}"`, ...this.#caller(part) });
    return `{"type":"tool_use","id":"${id}","name":"${toolName(name, NAME_UNITS_MAX)}","input":${input}}`;
  }

  /** The code that made a call must be in the request. @ai-sdk/anthropic removes `caller` otherwise too. */
  #caller({ value }: StoredPart): { readonly caller?: null } {
    const id = stringOf(objectOf(value, 'caller') ?? {}, 'tool_id');
    return id === '' || this.sent.has(`call ${id}`) ? {} : { caller: null };
  }

  /** A signed summary must open the request and be the only one (error compaction_block_misplaced). Null: it is sent as text. */
  #compaction({ part }: Content): string | null {
    if (part?.kind !== 'compaction' || stringOf(part.value, 'content') === '' || this.sent.has('signed compaction')) return null;
    if (part.value['signature'] == null) return asStored(part);
    return this.sent.set('message') && this.sent.set('signed compaction') ? asStored(part) : null;
  }
}

/** No text may stand between calls and their results. As in @ai-sdk/anthropic, calls move behind text but not behind thinking. */
function textBeforeCalls(items: readonly AssistantItem[]): readonly AssistantItem[] {
  const stretches: AssistantItem[][] = [[]];
  for (const item of items) {
    if (item.type === 'reasoning') stretches.push([]);
    stretches.at(-1)?.push(item);
  }
  return stretches.flatMap((stretch) => {
    const call = stretch.findIndex(isClientCall);
    if (call === -1 || stretch.findLastIndex(({ type }) => type === 'text' || type === 'media') < call) return stretch;
    return [...stretch.filter((item) => !isClientCall(item)), ...stretch.filter(isClientCall)];
  });
}

function thinkingBlock({ text, signature, redacted, part }: ReasoningContent): string {
  if (part.kind === 'redacted_thinking' || (part.kind === 'thinking' && part.value['thinking'] === text)) return asStored(part, { id: null, text: null });
  if (redacted !== '') return `{"type":"redacted_thinking","data":${quote(redacted)}}`;
  return `{"type":"thinking","thinking":${quote(text)},"signature":${quote(signature)}}`;
}
