/** Judges what a program and a model got in a replay. It shares no code with the gateway. */
import { isDeepStrictEqual } from 'node:util';
import { isObject, parseOr, type JsonObject } from '../../src/base/json.ts';
import type { Exchange } from './cassettes.ts';

/** Members of a response that the gateway sets. */
const OWN = ['id', 'previous_response_id', 'store', 'conversation'];
/** Fields of an answer that docs/reference/providers.md says do not go back. */
const NOT_SENT_BACK = ['audio', 'executed_tools', 'created_by'];

export function objects(value: unknown): JsonObject[] {
  return [value].flat().filter(isObject);
}

export function isStream({ contentType }: Exchange): boolean {
  return contentType.startsWith('text/event-stream');
}

/** Some recordings have status 200, and a body that is no answer. */
export function isAnswered(exchange: Exchange): boolean {
  const [body] = objects(parseOr(exchange.body, null));
  const isAnswer =
    isStream(exchange) || Array.isArray(body?.['choices'] ?? body?.['output'] ?? body?.['content']);
  return exchange.status === 200 && isAnswer;
}

export function chunksOf(body: string): JsonObject[] {
  return objects([...body.matchAll(/^data: ?(.*)$/gm)].map(([, data = '']) => parseOr(data, null)));
}

/** Without these members, and without any that have nothing in them. */
function bare(value: unknown, names: readonly string[] = []): unknown {
  if (typeof value !== 'object' || value === null) return value || undefined;
  const members = Object.entries(value)
    .map(([name, member]) => [name, names.includes(name) ? undefined : bare(member, names)])
    .filter(([, member]) => member !== undefined);
  return members.length === 0 ? undefined : Object.fromEntries(members);
}

/** Whether `got` has all that `recorded` has. */
function includes(got: unknown, recorded: unknown): boolean {
  if (Array.isArray(recorded) && (!Array.isArray(got) || got.length !== recorded.length))
    return false;
  if (typeof recorded !== 'object' || recorded === null) return got === recorded;
  if (typeof got !== 'object' || got === null) return false;
  return Object.entries(recorded).every(([name, value]) => includes(Reflect.get(got, name), value));
}

function withoutOwn(response: unknown): unknown {
  if (!isObject(response)) return response;
  return Object.fromEntries(Object.entries(response).filter(([name]) => !OWN.includes(name)));
}

/** How an answer reached the program; null if its meaning has changed. */
export function judgeAnswer(exchange: Exchange, got: { status: number; text: string }) {
  const { body, status, path } = exchange;
  if (status === 200 && !isAnswered(exchange) && got.status === 502)
    return '502 for a recording that is no JSON';
  if (got.status !== status) return null;
  if (got.text === body) return 'byte for byte';
  if (!isStream(exchange)) {
    const isSame = includes(parseOr(got.text, null), withoutOwn(parseOr(body, 0)));
    return path === 'responses' && isSame ? "with the store's response id" : null;
  }
  const [shown, recorded] = [chunksOf(got.text), chunksOf(body)];
  if (isDeepStrictEqual(shown, recorded)) return 'the same events';
  if (path !== 'responses') {
    const unasked = recorded.filter(({ choices, usage }) => objects(choices).length > 0 || !usage);
    return isDeepStrictEqual(shown, unasked) ? 'without usage that was not asked for' : null;
  }
  const expected = recorded.map(({ response, ...chunk }) =>
    response === undefined ? chunk : { ...chunk, response: withoutOwn(response) },
  );
  return includes(shown, expected) ? "with the store's response id" : null;
}

/** The messages that the provider wrote; for a stream of Chat Completions, its deltas. */
function writtenIn(exchange: Exchange): JsonObject[] {
  const chunks = isStream(exchange) ? chunksOf(exchange.body) : objects(parseOr(exchange.body, 0));
  if (exchange.path !== 'responses') {
    const choices = chunks.flatMap((chunk) => objects(chunk['choices']));
    return objects(choices.filter(({ index }) => !index).map((c) => c['delta'] ?? c['message']));
  }
  const [response] = objects(chunks.findLast((chunk) => chunk['response'])?.['response'] ?? chunks);
  const done = chunks.filter(({ type }) => type === 'response.output_item.done');
  const output = objects(response?.['output']);
  return output.length > 0 ? output : objects(done.map(({ item }) => item));
}

/** The strings below members of these names, joined. */
export function joined(value: unknown, names: RegExp, name = ''): string {
  if (typeof value === 'string') return names.test(name) ? value : '';
  if (Array.isArray(value)) return value.map((each) => joined(each, names, name)).join('');
  if (!isObject(value)) return '';
  const members = Object.entries(value).filter(([inner]) => !NOT_SENT_BACK.includes(inner));
  return members.map(([inner, member]) => joined(member, names, inner)).join('');
}

const STREAMED = [
  /^(?:content|text)$/,
  /^reasoning$/,
  /^reasoning_content$/,
  /^refusal$/,
  /^arguments$/,
  /^(?:data|signature|thought_signature)$/,
];

/** Whether a stream's deltas and a message have the same words, field by field. */
function hasSameWords(deltas: readonly JsonObject[], message: JsonObject): boolean {
  const fields = new Set(deltas.flatMap(Object.keys));
  return [...fields].every((field) => {
    const wordsOf = (list: readonly JsonObject[], names: RegExp): string =>
      joined(
        list.map((each) => ({ [field]: each[field] })),
        names,
      );
    return STREAMED.every((names) => wordsOf(deltas, names) === wordsOf([message], names));
  });
}

/** How an answer went back to the model; null if it is not the provider's. */
export function judgeSentBack(
  exchange: Exchange,
  back: readonly JsonObject[],
  earlier: readonly JsonObject[],
): string | null {
  const written = writtenIn(exchange);
  const isAsWritten =
    exchange.path !== 'responses' && isStream(exchange)
      ? back.length === 1 && hasSameWords(written, back[0] as JsonObject)
      : isDeepStrictEqual(bare(back, ['role']), bare(written, ['role', ...NOT_SENT_BACK]));
  if (isAsWritten) return 'as written';
  const said = written
    .filter(({ type }) => type !== 'reasoning')
    .map(({ reasoning_details: _, ...others }) => others);
  const words = /^(?:content|text|arguments|transcript)$/;
  if (back.length === 0 && joined(said, words).trim() === '') return 'left out: it says nothing';
  const isNamed = ({ type, encrypted_content, content }: JsonObject): boolean =>
    type === 'reasoning' && !encrypted_content && !bare(content);
  if (joined(back, words) !== joined(said, words)) return null;
  if (written.some(({ id }) => id && earlier.some((item) => item['id'] === id)))
    return 'without an id that the provider has repeated';
  if (written.some(isNamed))
    return 'without reasoning that has no content, which only a storing upstream could resolve';
  return null;
}

/** How the program's copy of an answer differs from the answer that the provider wrote. */
export function programChange(copy: readonly JsonObject[], back: readonly JsonObject[]): string {
  const isAlikeWithout = (...names: string[]): boolean =>
    isDeepStrictEqual(bare(copy, names), bare(back, names));
  const labels = ['id', 'status', 'index', 'type', 'annotations', 'logprobs', 'phase'];
  if (isAlikeWithout()) return 'the program writes empty fields otherwise';
  if (isAlikeWithout(...labels)) return 'the program drops or adds ids, statuses or annotations';
  if (isAlikeWithout(...labels, 'arguments')) return 'the program respells arguments';
  const words = /^(?:content|text|arguments|reasoning\w*|encrypted_content)$/;
  if (joined(copy, words) === joined(back, words))
    return 'the program has the same words in another layout';
  const thinks = /"(?:reasoning\w*|thinking|extra_content)"/.test(JSON.stringify(back));
  if (thinks) return 'the program drops or rewrites reasoning';
  return 'the program drops or rewrites other parts of the answer';
}
