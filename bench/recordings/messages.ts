/** Judges a replay of Anthropic's Messages API. It shares no code with the gateway. */
import { isDeepStrictEqual } from 'node:util';
import { isObject, parseOr, type JsonObject } from '../../src/base/json.ts';
import type { Exchange } from './cassettes.ts';
import { chunksOf, isStream, joined, objects } from './judge.ts';

type Block = Record<string, unknown>;

function applyDelta(block: Block, { type, ...delta }: JsonObject): void {
  if (type === 'citations_delta') {
    block['citations'] = [...objects(block['citations']), delta['citation']];
    return;
  }
  for (const [name, value] of Object.entries(delta))
    block[name] = typeof value === 'string' ? `${block[name] ?? ''}${value}` : value;
}

/** The blocks that the provider wrote. */
export function contentOf(exchange: Exchange): JsonObject[] {
  if (!isStream(exchange)) return objects(objects(parseOr(exchange.body, null))[0]?.['content']);
  const blocks: Block[] = [];
  for (const { message, index, content_block: start, delta } of chunksOf(exchange.body)) {
    const block = blocks[Number(index)];
    if (isObject(message)) blocks.push(...objects(message['content']));
    else if (isObject(start)) blocks[Number(index)] = { ...start };
    else if (isObject(delta) && block !== undefined) applyDelta(block, delta);
  }
  return blocks.map(({ partial_json: json, ...block }) =>
    json ? { ...block, input: JSON.parse(String(json)) } : block,
  );
}

function isBlank({ type, text }: JsonObject): boolean {
  return type === 'text' && String(text).trim() === '';
}

/** How an answer went back to the model; null if it is not the provider's. */
export function judgeBlocksSentBack(exchange: Exchange, back: readonly JsonObject[]) {
  const isBack = (content: unknown) => isDeepStrictEqual(back, [{ role: 'assistant', content }]);
  const written = contentOf(exchange);
  if (isBack(written)) return 'as written';
  const open = written.at(-1);
  if (open?.['type'] === 'server_tool_use') {
    const asCall = written.with(-1, { ...open, type: 'tool_use' });
    if (isBack(asCall)) return 'with a client call for the open server call of a paused turn';
  }
  const said = written.filter((block) => !isBlank(block));
  if (said.length === 0 && back.length === 0) return 'left out: it says nothing';
  if (isBack(said)) return 'without blank texts, which the API refuses';
  const blank = written.findIndex(isBlank);
  const valid = said.filter(({ type }, index) => type !== 'thinking' || index < blank);
  return blank !== -1 && isBack(valid) ? 'without a blank text and the thinking bound to it' : null;
}

/** Explains a request whose calls repeat an id, if the model got the same words under distinct ids. */
export function judgeRepeatedIds({ messages }: Exchange, got: readonly JsonObject[]) {
  const repeatsId = (list: readonly JsonObject[]): boolean => {
    const ids = list.flatMap(({ content }) => objects(content)).flatMap(({ id }) => id ?? []);
    return new Set(ids).size < ids.length;
  };
  const words = /^(?:content|text|name|tool_name)$/;
  const isMended = repeatsId(messages) && !repeatsId(got);
  const isSame = joined(got, words) === joined(messages, words);
  return isMended && isSame ? 'translated: the program repeats the id of a call' : null;
}

/** The role and the content of each block. Cache marks move, so the parts of a log have none. */
function linesOf({ role, content, parts }: JsonObject): unknown[] {
  const blocks = typeof content === 'string' ? { type: 'text', text: content } : (content ?? parts);
  const text = JSON.stringify(objects(blocks));
  const bare: JsonObject[] = JSON.parse(text, (name, value) =>
    name === 'cache_control' ? undefined : value,
  );
  return bare.map((block) => [role, block]);
}

/** Whether a log ends with the messages that were sent, and with the answer. */
export function endsWith(
  log: readonly JsonObject[],
  sent: readonly JsonObject[],
  exchange: Exchange,
): boolean {
  const expected = [...sent, { role: 'assistant', content: contentOf(exchange) }].flatMap(linesOf);
  return isDeepStrictEqual(log.flatMap(linesOf).slice(-expected.length), expected);
}
