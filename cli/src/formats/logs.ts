/** Records of single model calls: traces, request logs, batch files and preference data. */
import { ROLES } from '../../../src/base/roles.ts';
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
import { Refusal, type Entry, type Format, type Piece, type Reading } from './format.ts';
import { isMessage } from './messages.ts';
import { readTime } from './times.ts';

interface Call {
  readonly id: unknown;
  readonly request: Json;
  readonly response: unknown;
  /** Given to all messages that have none. */
  readonly time: unknown;
  readonly metadata: Json;
}

const REQUEST_FIELDS = ['body', 'params', 'request', 'requestbody', 'modelinput'];
const TRACE_METADATA = /^(name|model|(trace|session|user|thread|conversation)_?id)$/i;

export const LANGFUSE: Format = {
  name: 'Langfuse',
  recognises(record) {
    if (!('input' in record && 'output' in record) || 'role' in record || 'run_type' in record) {
      return false;
    }
    const fields = new Fields(record);
    return (fields.has('traceid') && fields.has('type')) || fields.has('htmlpath', 'bookmarked');
  },
  read(record, reading) {
    const { id, type, input, output, observations } = record;
    if (listIn(observations).some(isJson)) return { records: listIn(observations) };
    const request = requestOf(decoded(input));
    if (type !== undefined && String(type).toUpperCase() !== 'GENERATION') {
      return skip('are no model calls', reading);
    }
    if (request === null) return skip('have no messages as input', reading);
    const time = new Fields(record).first('endtime', 'starttime', 'timestamp');
    return readTrace({ id, request, response: decoded(output), time, metadata: record }, reading);
  },
};

export const LANGSMITH: Format = {
  name: 'LangSmith',
  recognises: (record) =>
    'inputs' in record &&
    ('run_type' in record ||
      ('outputs' in record && requestOf(objectIn(unpacked(record['inputs']))) !== null)),
  read(record, reading) {
    const { id, run_type: type, inputs, outputs, extra } = record;
    const isStep = type !== undefined && type !== 'llm' && isFilled(record['parent_run_id']);
    const request = isStep ? null : requestOf(unpacked(inputs));
    if (request === null && listIn(record['child_runs']).length > 0) {
      return { records: listIn(record['child_runs']) };
    }
    if (request === null) {
      return skip(isStep ? 'are no model calls' : 'have no messages as input', reading);
    }
    const metadata = { ...record, ...objectIn(objectIn(unpacked(extra))['metadata']) };
    return readTrace(
      { id, request, response: unpacked(outputs), time: record['end_time'], metadata },
      reading,
    );
  },
};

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
    return readCall({ id, request, response, time, metadata: { model } }, reading);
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
    return readCall({ ...call, response: isFailed ? null : given }, reading);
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

/** Langfuse writes text as a JSON string in some exports. */
function decoded(value: unknown): unknown {
  const [text = value] =
    isText(value) && value.startsWith('"') ? listIn(unpacked(`[${value}]`)) : [];
  return unpacked(text);
}

/** The input of a call as an object with messages; null if it has none. */
function requestOf(input: unknown): Json | null {
  if (isText(input)) return { messages: [{ role: 'user', content: input }] };
  if (Array.isArray(input)) return input.some(isMessage) ? { messages: input } : null;
  if (!isJson(input)) return null;
  if (isMessage(input)) return { messages: [input] };
  const { messages, input: text, ...rest } = input;
  // LangChain logs a batch of lists, and accepts pairs of role and text.
  const spread = (each: unknown): unknown =>
    Array.isArray(each) && isText(each[0]) ? { role: each[0], content: each[1] } : each;
  if (Array.isArray(messages)) return { ...input, messages: messages.flatMap(spread) };
  if (!isText(text)) return CONVERSATION.recognises(input) ? input : null;
  const { chat_history: history, ...others } = rest;
  return { ...others, messages: [...listIn(history), { role: 'user', content: text }] };
}

/** An output of a trace that is no message is the model's structured answer. */
function readTrace({ response, metadata, ...call }: Call, reading: Reading): Piece {
  const isData = isFilled(response) && answerIn(response) === null;
  if (isData) reading.note('outputs that are no messages are stored as JSON text');
  const named = filtered(metadata, (value, key) => isFilled(value) && TRACE_METADATA.test(key));
  return readCall(
    { ...call, response: isData ? JSON.stringify(response) : response, metadata: named },
    reading,
  );
}

function readCall({ id, request, response, time, metadata }: Call, reading: Reading): Piece {
  const piece = readConversation(request, reading);
  const answer = isFilled(response) ? readAnswer(response, reading) : [];
  const logged = readTime(time, reading);
  return {
    id: idOf(id) ?? piece.id,
    arrangement: 'list',
    entries: joined(piece.entries, answer).map((entry) => ({
      ...entry,
      time: entry.time ?? logged,
    })),
    settings: { metadata: { ...filtered(metadata, isScalar), ...piece.settings?.metadata } },
  };
}

/** An output that has a question is the whole conversation, as the state of a graph is. */
function joined(asked: readonly Entry[], answer: readonly Entry[]): Entry[] {
  const isQuestion = ({ message }: Entry): boolean => ROLES.get(message?.role ?? '') === 'user';
  const question = JSON.stringify(asked.find(isQuestion)?.message?.parts);
  const isWhole = answer.some(
    (entry) => isQuestion(entry) && JSON.stringify(entry.message?.parts) === question,
  );
  if (!isWhole) return [...asked, ...answer];
  const hasSystem = answer[0]?.message?.role === 'system';
  return [...asked.filter(({ message }) => !hasSystem && message?.role === 'system'), ...answer];
}

function skip(reason: string, { note }: Reading): null {
  note(`records that ${reason} are not stored`);
  return null;
}
