/**
 * Follows which of Claude's thinking blocks are still valid while a window is arranged. Anthropic answers 400 if `system` or
 * anything before a block differs from the request that produced it. Blocks may be missing at the start or the end, but not
 * between others (platform.claude.com, "Prefix checks on thinking blocks").
 *
 * Each decision depends only on the messages so far. So a block whose messages are unchanged also follows the same blocks as when
 * it was written.
 */
import { isBedrockBlock } from '../messages/native-parts.ts';
import type { Speaker } from '../messages/roles.ts';
import { PartRole, isReasoning } from '../contexts/index.ts';
import { fileText, gatewaySeal, layoutOf, optionsOf, readContent } from './content.ts';
import { isBlank, isClientCall, isSigned } from './conversation.ts';
import type {
  Answered,
  AssistantItem,
  AssistantTurn,
  ProviderFormat,
  ReasoningContent,
  Turn,
  UiStep,
} from './conversation.ts';
import { toolName } from './ids.ts';
import { objectOf, stringOf } from './json.ts';
import type { MessagePart } from './stored-parts.ts';
import { contentOf, readOutput } from './tools.ts';
import { dependsOnUiSteps } from './ui-steps.ts';

type Thought = Answered<ReasoningContent>;

interface Author {
  readonly speaker: Speaker;
  readonly isOfClaude: boolean;
  readonly isOwn: (part: MessagePart) => boolean;
  readonly hasSteps: boolean;
  readonly steps: ReadonlyMap<number, UiStep>;
}

export class SignedThinking {
  /** The current message was written from a window with `ui_steps` and is read without, or the reverse. */
  isOfOtherSteps = false;
  /** So far, Claude gets the same request with `ui_steps` and without. */
  #ignoresSteps = true;
  readonly #layout: ProviderFormat['thinkingLayout'];
  /** Blocks that are valid so far, in their order, with the numbers of their turns. */
  readonly #valid: { readonly thought: Thought; readonly turn: number }[] = [];
  /** Number of the first turn in which a block became invalid since `takeFirstChanged`. */
  #firstChanged = Number.POSITIVE_INFINITY;
  #isAltered = false;
  /** So far, @ai-sdk/anthropic makes the request of `for=anthropic`, so thinking of either format is valid in the other. */
  #isPortable: boolean;
  #hasSystemText = false;
  /** Parts of this append since its last block. Most conversations have no blocks, and need not pay for checking them. */
  #unchecked: (readonly [MessagePart, Author])[] = [];

  constructor(layout: ProviderFormat['thinkingLayout']) {
    this.#layout = layout;
    // A gateway rewrites the request in unknown ways.
    this.#isPortable = layout !== 'chat';
  }

  /** A client has read the window before it makes an append. */
  beginAppend(): void {
    this.#isAltered = false;
    this.#unchecked = [];
  }

  /** Claude does not think after a prefill ("Thinking"), so an answer directly after plain text of the assistant had another request. */
  beginAnswer(before: Turn | undefined): void {
    if (
      before?.role === 'assistant' &&
      !before.isOfClaude &&
      before.items.length > 0 &&
      before.items.every(({ type }) => type === 'text')
    )
      this.alter();
  }

  /** Takes each part that is shown. */
  follow(part: MessagePart, author: Author): void {
    if (this.#layout === undefined) return;
    this.#unchecked.push([part, author]);
    this.#isPortable &&= isPortable(part);
    if (author.hasSteps) this.#ignoresSteps &&= !dependsOnUiSteps(part);
  }

  /** A part is not rendered as it was stored. The rest of its append was written by a model that saw it as it was stored. */
  alter(): void {
    this.#isAltered = true;
    this.#isPortable = false;
  }

  /** Takes each item of an answer before it joins its turn. `isUnchanged`: by the history of the messages before it. */
  add(item: AssistantItem, turn: AssistantTurn, isUnchanged: boolean): void {
    const before = turn.items.at(-1);
    if (item.type === 'call') {
      // The SDK sends the result of an approved call last, and in its place in later requests.
      const isMoved = turn.step !== undefined && wasAsked(before) && !wasAsked(item);
      if (isMoved || isRewritten(item)) this.alter();
      this.#isPortable &&= !item.isServed && toolName(item.name, 64) === item.name;
    } else if (item.type !== 'reasoning') {
      // Text moves before the calls.
      if (item.type !== 'verbatim' && before !== undefined && isClientCall(before)) this.alter();
    } else if (isSigned(item) && this.#layout !== undefined) {
      this.#addThought(item, turn, isUnchanged);
    }
  }

  #addThought(
    item: Extract<AssistantItem, { readonly type: 'reasoning' }>,
    turn: AssistantTurn,
    isUnchanged: boolean,
  ): void {
    if (this.#unchecked.splice(0).some(([part, author]) => !this.#isSentAsStored(part, author)))
      this.alter();
    const isOwn = layoutOf(item.part) === this.#layout;
    const isSame = (isOwn || this.#isPortable) && (this.#ignoresSteps || !this.isOfOtherSteps);
    if (isUnchanged && !this.#isAltered && isSame)
      this.#valid.push({ thought: item, turn: turn.number });
    else item.isOutdated = true;
  }

  /** The store's form of a part differs from the client's, which the rest of its append was written under. */
  rewrite(): void {
    this.#isAltered = true;
  }

  /** System text moves before all messages. The formats join several texts differently. */
  addSystemText(): void {
    if (this.#hasSystemText) this.#isPortable = false;
    this.#hasSystemText = true;
    this.outdate();
  }

  /** The rendering has changed before the turn `turn`, or within it before the item with the number `item`. */
  outdate({ turn = 0, item = 0 } = {}): void {
    for (
      let last = this.#valid.at(-1);
      last !== undefined && last.turn >= turn && last.thought.origin.number >= item;
      last = this.#valid.at(-1)
    ) {
      last.thought.isOutdated = true;
      this.#firstChanged = Math.min(this.#firstChanged, last.turn);
      this.#valid.pop();
    }
  }

  takeFirstChanged(): number {
    const first = this.#firstChanged;
    this.#firstChanged = Number.POSITIVE_INFINITY;
    return first;
  }

  #isSentAsStored(part: MessagePart, { speaker, isOfClaude, isOwn, steps }: Author): boolean {
    if (part.role === PartRole.call) return true;
    const isKept = steps.has(part.index);
    if (part.role !== PartRole.none) return isResultAsStored(part, isKept);
    if (part.kind === 'text') {
      const text = stringOf(part.value, 'text');
      if (!isKept && optionsOf(part).includes('"citations"')) return false;
      // The AI SDK leaves out empty text too.
      if (isBlank(text)) return text === '' && this.#layout !== 'blocks';
      return (
        isOfClaude ||
        speaker !== 'assistant' ||
        this.#layout !== 'blocks' ||
        !isBlank(text.slice(-1))
      );
    }
    const [item] = readContent(part);
    if (item?.type === 'media')
      return (
        speaker === 'user' &&
        (fileText(item) === null ||
          item.options.includes('"citations"') ||
          'citations' in part.value)
      );
    if (isOwn(part)) return true;
    // Other unknown blocks become text.
    return (
      item?.type !== 'text' ||
      speaker !== 'assistant' ||
      ['compaction', 'container_upload', 'connector_text', 'message'].includes(part.kind)
    );
  }
}

/** Whether the item is a call that waited for the user's decision. */
function wasAsked(item: AssistantItem | undefined): boolean {
  if (item === undefined || !isClientCall(item) || item.decision === null) return false;
  return item.decision.request['isAutomatic'] !== true;
}

/** Plain text, calls, and results of one text. */
function isPortable(part: MessagePart): boolean {
  const { kind, role, value } = part;
  if (isReasoning(kind) || kind === 'step-start') return gatewaySeal(part) === '';
  const options =
    objectOf(value, 'providerOptions') ??
    objectOf(value, 'providerMetadata') ??
    objectOf(value, 'callProviderMetadata') ??
    {};
  if (
    'anthropic' in options ||
    value['citations'] != null ||
    value['caller'] != null ||
    value['toolset_name'] != null
  )
    return false;
  // @ai-sdk/amazon-bedrock sends neither Bedrock's other blocks nor the status of a result.
  if (
    part.native !== undefined &&
    (isBedrockBlock(part.native.value) || objectOf(value, kind)?.['status'] === 'error')
  )
    return false;
  if (role === PartRole.none)
    return kind.endsWith('text') && !isBlank(stringOf(value, 'text').slice(-1));
  return role === PartRole.call || readOutput(part).form === 'text';
}

/** The call gets another id, or is a provider's that becomes the program's. */
function isRewritten(call: Extract<AssistantItem, { readonly type: 'call' }>): boolean {
  const { value, kind } = call.part;
  const wasHosted = value['providerExecuted'] === true || kind.endsWith('_tool_use');
  return call.id !== call.storedId || (!call.isServed && wasHosted);
}

/** `isKept`: the part is in a step whose model messages are stored. */
function isResultAsStored(part: MessagePart, isKept: boolean): boolean {
  // The page is shown another text than the model if the application masks errors.
  if (part.value['state'] === 'output-error') return false;
  // The SDK sends a denial as an error, except in the request that follows it directly.
  if (isKept) return part.value['state'] !== 'output-denied';
  const content = contentOf(readOutput(part));
  return (
    content.length > 0 &&
    content.every((item) => item.type === 'text' || fileText(item) === null) &&
    !('status' in part.value)
  );
}
