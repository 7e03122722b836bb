/** Records of single model calls: request logs, batch files and preference data. */
import { readableText } from '../../../src/messages/message-texts.ts';
import { ROLES } from '../../../src/messages/roles.ts';
import { answerIn, CONVERSATION, readAnswer, readConversation } from './conversations.ts';
import {
  Fields,
  filtered,
  idOf,
  isFilled,
  isJson,
  isScalar,
  isText,
  listIn,
  objectIn,
  unpacked,
  type Json,
} from './fields.ts';
import {
  Refusal,
  type Entry,
  type Format,
  type Piece,
  type Reading,
  type RecordedUsage,
} from './format.ts';
import { isMessage } from './messages.ts';
import { readTime } from './times.ts';
import { usageIn, withUsage } from './usage.ts';

export interface Call {
  readonly id: unknown;
  readonly request: Json;
  readonly response: unknown;
  /** Given to all messages that have none. */
  readonly time: unknown;
  readonly usage: RecordedUsage | undefined;
  readonly metadata: Json;
}

const REQUEST_FIELDS = ['body', 'params', 'request', 'requestbody', 'modelinput'];

export const BEDROCK_LOG: Format = {
  name: 'Bedrock invocation log',
  recognises: (record) => 'modelId' in record && 'inputBodyJson' in objectIn(record['input']),
  read({ requestId: id, timestamp: time, modelId: model, input, output }, reading) {
    const request = requestOf(objectIn(input)['inputBodyJson']);
    if (request === null) return skip('have no messages as input', reading);
    const { outputBodyJson: response, outputBodyS3Path: path } = objectIn(output);
    if (Array.isArray(response) || (!isFilled(response) && isText(path))) {
      throw new Refusal(
        'this Bedrock log has its answer as stream events or in S3. Put the message into "outputBodyJson".',
      );
    }
    const usage = usageIn({ ...objectIn(response), model });
    return readCall({ id, request, response, time, usage, metadata: { model } }, reading);
  },
};

/** Batch input of OpenAI, Anthropic, Gemini and Bedrock, and logs of a request with its response. */
export const REQUEST: Format = {
  name: 'batch or request log',
  recognises: (record) =>
    !('role' in record || 'messages' in record) && requestField(record) !== '',
  read(record, reading) {
    const fields = new Fields(record);
    const body = objectIn(unpacked(fields.take(requestField(record))));
    const id = fields.take(fields.find(['customid', 'recordid', 'key', 'id', 'requestid']));
    const given = unpacked(fields.take(fields.find(['response', 'responsebody', 'modeloutput'])));
    const isFailed = isFilled(objectIn(given)['error']);
    if (isFailed) reading.note('failed requests are stored without an answer');
    const time = fields.first('timestamp', 'createdat');
    const call = { id, request: requestOf(body) ?? body, time, metadata: fields.rest() };
    const usage = usageIn({ model: body['model'], ...objectIn(objectIn(given)['body'] ?? given) });
    return readCall({ ...call, usage, response: isFailed ? null : given }, reading);
  },
};

/** OpenAI's and TRL's pairs. The rejected answer becomes a branch. */
export const PREFERENCE: Format = {
  name: 'preference pairs',
  recognises: (record) =>
    'preferred_output' in record ||
    [record['chosen'], record['rejected']].every((answer) => answerIn(answer) !== null),
  read(record, reading) {
    const {
      preferred_output,
      non_preferred_output,
      chosen,
      rejected,
      input,
      prompt,
      question,
      ...rest
    } = record;
    const request = {
      messages: [],
      ...rest,
      ...requestOf(unpacked([input, prompt, question].find(isFilled))),
    };
    const { entries: asked, ...piece } = readConversation(request, reading);
    const branch = (name: string, given: unknown): Entry[] => {
      const answer = readAnswer(
        answerIn(unpacked(given)) === null ? given : unpacked(given),
        reading,
      );
      if (asked.length === 0 && answer.length < 2) {
        throw new Refusal(
          'this preference pair has no prompt. Add "prompt", or write both answers as lists of messages.',
        );
      }
      return joined(asked, answer).map((entry, index, all) => ({
        ...entry,
        node: index === all.length - 1 ? name : `${name}-${index}`,
        parent: index === 0 ? null : undefined,
      }));
    };
    const entries = [
      ...branch('rejected', non_preferred_output ?? rejected),
      ...branch('chosen', preferred_output ?? chosen),
    ];
    return { ...piece, arrangement: 'log', entries };
  },
};

function requestField(record: Json): string {
  return new Fields(record).find(REQUEST_FIELDS, (value) => {
    const body = objectIn(unpacked(value));
    return (
      CONVERSATION.recognises(body) || (record['url'] === '/v1/responses' && isText(body['input']))
    );
  });
}

/** The input of a call as an object with messages; null if it has none. */
export function requestOf(input: unknown): Json | null {
  if (isText(input)) return { messages: [{ role: 'user', content: input }] };
  if (Array.isArray(input)) return input.some(isMessage) ? { messages: input } : null;
  if (!isJson(input)) return null;
  if (isMessage(input)) return { messages: [input] };
  const { messages, input: text, ...rest } = input;
  // LangChain logs a batch of lists, and accepts pairs of role and text.
  const spread = (each: unknown): unknown =>
    Array.isArray(each) && isText(each[0]) ? { role: each[0], content: each[1] } : each;
  if (Array.isArray(messages)) return { ...input, messages: messages.flatMap(spread) };
  if (!isText(text)) return CONVERSATION.recognises(input) ? input : plainPrompt(input);
  const { chat_history: history, ...others } = rest;
  return { ...others, messages: [...listIn(history), { role: 'user', content: text }] };
}

/** A prompt that is text, under its name in Gemini's SDK, the AI SDK, LangChain or a traced function. */
function plainPrompt(input: Json): Json | null {
  const name = ['contents', 'prompt', 'prompts', 'args'].find((each) => isFilled(input[each]));
  const { [name ?? '']: given, ...rest } = input;
  const content = [given].flat();
  // The arguments of a function and a batch of prompts are no parts of one message.
  if (content.length > 1 && name !== 'contents') return null;
  if (content.every(isText)) return { ...rest, messages: [{ role: 'user', content }] };
  return name === 'args' && Array.isArray(content[0]) ? requestOf(content[0]) : null;
}

export function readCall(
  { id, request, response, time, usage, metadata }: Call,
  reading: Reading,
): Piece {
  // The Responses API repeats the system prompt, which traces omit from the input.
  const { instructions } = objectIn(response);
  const piece = readConversation({ instructions, ...request }, reading);
  const answer = isFilled(response) ? readAnswer(response, reading) : [];
  const logged = readTime(time, reading);
  const entries = withUsage(joined(piece.entries, answer), answer.length > 0 ? usage : undefined);
  return {
    id: idOf(id) ?? piece.id,
    arrangement: 'list',
    entries: entries.map((entry) => ({ ...entry, time: entry.time ?? logged })),
    settings: { metadata: { ...filtered(metadata, isScalar), ...piece.settings?.metadata } },
  };
}

/** An output that has a question is the whole conversation, as the state of a graph is. */
function joined(asked: readonly Entry[], answer: readonly Entry[]): Entry[] {
  const isQuestion = ({ message }: Entry): boolean => ROLES.get(message?.role ?? '') === 'user';
  const textOf = (entry?: Entry) => entry?.message && readableText(entry.message.parts);
  const question = textOf(asked.find(isQuestion));
  const isWhole = answer.some((entry) => isQuestion(entry) && textOf(entry) === question);
  if (!isWhole) return [...asked, ...answer];
  const hasSystem = answer[0]?.message?.role === 'system';
  return [...asked.filter(({ message }) => !hasSystem && message?.role === 'system'), ...answer];
}

export function skip(reason: string, { note }: Reading): null {
  note(`records that ${reason} are not stored`);
  return null;
}
