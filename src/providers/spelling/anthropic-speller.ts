/** Messages of Anthropic's Messages API as they were spelt. */
import { stringFrom } from '../../base/json.ts';
import { isReasoning } from '../../contexts/index.ts';
import {
  isBlank,
  isClientCall,
  OPENING,
  Sent,
  type AssistantItem,
  type Source,
  type Speller,
} from '../conversation.ts';
import { addSource, hasSource, noteSources } from '../formats/anthropic-blocks.ts';
import { isObject, objectOf, objectsOf, stringOf, wellFormed, type JsonObject } from '../json.ts';

/** A translation changes such an id only if the window has it twice. */
const VALID_ID = /^[\w-]{1,40}$/;

export const anthropicSpeller: Speller = {
  name: 'anthropic',
  textType: (role) => (role === 'user' || role === 'assistant' ? 'text' : null),
  omitsOutdated: true,
  messagesOf({ turns, sources }, sent) {
    // The system prompt is a member of its own.
    if (turns.some(({ role }) => role === 'system')) return null;
    const items = turns.flatMap((turn) => (turn.role === 'assistant' ? turn.items : []));
    if (items.some(isRefusedCall)) return null;
    const outdated = new Set(
      items.flatMap((item) =>
        item.type === 'reasoning' && item.isOutdated ? item.origin.seq : [],
      ),
    );
    const messages = sources.map((source) => sentBack(source, outdated.has(source.seq)));
    const blocks = messages.flatMap((message) => objectsOf(message, 'content'));
    if (!messages.every(saysSomething) || !hasReferents(blocks, new Sent(sent))) return null;
    for (const block of blocks) remember(block, sent);
    const role = messages[0]?.['role'];
    const needsOpening =
      role !== 'system' &&
      sent.set('message') &&
      role === 'assistant' &&
      !blocks.some(isCompaction);
    const opening = needsOpening ? [{ role: 'user', content: OPENING }] : [];
    return [...opening, ...messages].map((message) => wellFormed(JSON.stringify(message)));
  },
};

function isRefusedCall(item: AssistantItem): boolean {
  if (item.type !== 'call') return false;
  const isRepeated = item.id !== item.storedId && VALID_ID.test(item.storedId);
  return isRepeated || (isClientCall(item) && item.results.length === 0);
}

/** A request may have neither an empty text, nor the `file_id` of an answer's citation. */
function sentBack({ message, isAnswer }: Source, lacksThinking: boolean): JsonObject {
  if (!Array.isArray(message['content']) || (!isAnswer && !lacksThinking)) return message;
  const blocks = objectsOf(message, 'content').filter(({ type, text }) =>
    type === 'text' ? !isBlank(stringFrom(text)) : !lacksThinking || !isReasoning(stringFrom(type)),
  );
  const content = blocks.map((block) => {
    if (!Array.isArray(block['citations'])) return block;
    const citations = objectsOf(block, 'citations').map(({ file_id: _, ...citation }) => citation);
    return { ...block, citations };
  });
  return { ...message, content };
}

/** "The final block in an assistant message cannot be `thinking`", and only a directive may be empty. */
function saysSomething({ role, content }: JsonObject): boolean {
  if (role === 'system' || !Array.isArray(content)) return true;
  const last: unknown = content.at(-1);
  return isObject(last) && !isReasoning(stringFrom(last['type']));
}

/** Whether the request has the sources that the blocks cite, and the code that made their calls. */
function hasReferents(blocks: readonly JsonObject[], trial: Sent): boolean {
  for (const block of blocks) remember(block, trial);
  return blocks.every((block) => {
    const caller = stringOf(objectOf(block, 'caller') ?? {}, 'tool_id');
    if (caller !== '' && !trial.has(`call ${caller}`)) return false;
    return objectsOf(block, 'citations').every((citation) => hasSource(citation, trial));
  });
}

/** Sets the facts by which ../formats/anthropic.ts translates later messages. */
function remember(block: JsonObject, sent: Sent): void {
  const kind = stringOf(block, 'type');
  if (kind === 'document' || kind === 'search_result') addSource(kind, block, sent);
  else if (kind === 'server_tool_use') sent.set(`call ${stringOf(block, 'id')}`);
  else if (kind === 'tool_result')
    for (const inner of objectsOf(block, 'content')) remember(inner, sent);
  else noteSources({ kind, value: block }, sent);
}

function isCompaction({ type }: JsonObject): boolean {
  return type === 'compaction';
}
