/**
 * Model calls in tracing tools. Many libraries write into one trace, so a call that cannot be read
 * is reported and does not stop the others.
 */
import { stringFrom } from '../../../src/base/json.ts';
import { knownRole } from './chat-messages.ts';
import { answerIn } from './conversations.ts';
import {
  described,
  Fields,
  filtered,
  isFilled,
  isJson,
  isText,
  listIn,
  objectIn,
  quoted,
  unpacked,
  type Json,
} from './fields.ts';
import { Refusal, type Format, type Piece, type Reading } from './format.ts';
import { readCall, requestOf, skip, type Call } from './logs.ts';
import { readTime } from './times.ts';
import { decoded, ENCLOSING, isJoined, turnsOf, withEarlierTurns } from './trace-threads.ts';
import { usageIn } from './usage.ts';

interface TracedCall extends Omit<Call, 'request'> {
  readonly input: unknown;
}

const TRACE_METADATA = /^(name|model|(trace|session|user|thread|conversation)_?id)$/i;

export const LANGFUSE: Format = {
  name: 'Langfuse',
  recognises(record) {
    if (isJson(record['trace']) && listIn(record['observations']).some(isJson)) return true;
    if (!('input' in record && 'output' in record) || 'role' in record || 'run_type' in record) {
      return false;
    }
    const fields = new Fields(record);
    return (fields.has('traceid') && fields.has('type')) || fields.has('htmlpath', 'bookmarked');
  },
  read(record, reading) {
    const { id, type, name, input, output, observations } = record;
    if (listIn(observations).some(isJson)) return { records: withEarlierTurns(record, reading) };
    if (type !== undefined && stringFrom(type).toUpperCase() !== 'GENERATION') {
      return skip('are no model calls', reading);
    }
    const response = decoded(output);
    const isCall = type !== undefined && !ENCLOSING.test(stringFrom(name));
    const usage = isCall ? (usageIn(modelled(response, record)) ?? usageIn(record)) : undefined;
    const time = new Fields(record).first('endtime', 'starttime', 'timestamp');
    return readTrace(
      { id, input: decoded(input), response, time, usage, metadata: record },
      reading,
    );
  },
};

export const LANGSMITH: Format = {
  name: 'LangSmith',
  recognises: (record) =>
    'inputs' in record &&
    ('run_type' in record ||
      ('outputs' in record && requestOf(objectIn(unpacked(record['inputs']))) !== null)),
  read(record, reading) {
    const { id, run_type: type, inputs, outputs, extra, end_time: time } = record;
    const [input, response] = [unpacked(inputs), unpacked(outputs)];
    const isStep = type !== undefined && type !== 'llm' && isFilled(record['parent_run_id']);
    const children = listIn(record['child_runs']);
    if (children.length > 0 && (isStep || requestOf(input) === null)) return { records: children };
    if (isStep) return skip('are no model calls', reading);
    const metadata = { ...record, ...objectIn(objectIn(unpacked(extra))['metadata']) };
    const { ls_model_name: model, ls_provider: provider } = metadata;
    const own = { tokens: record, model, provider };
    const usage = type === 'llm' ? (usageIn(modelled(response, own)) ?? usageIn(own)) : undefined;
    return readTrace({ id, input, response, time, usage, metadata }, reading);
  },
};

export function readTrace(
  { input, metadata, ...call }: TracedCall,
  reading: Reading,
): Piece | null {
  if (!isFilled(input)) return skip('have no input', reading);
  // An unreadable time ends the import, because --dates can fix it.
  readTime(call.time, reading);
  try {
    const request = requestOf(isJoined(input) ? turnsOf(input, reading) : input);
    if (request === null) throw new Refusal(`its input is ${described(input)}`);
    const { messages } = request;
    const output = isJoined(input) && call.response === 'None' ? null : call.response;
    const piece = readCall(
      {
        ...call,
        request: Array.isArray(messages)
          ? { ...request, messages: restored(messages, reading) }
          : request,
        response: answerOf(output, { ...metadata, ...request }, reading),
        metadata: filtered(metadata, (value, key) => isFilled(value) && TRACE_METADATA.test(key)),
      },
      reading,
    );
    // No framework continues a trace.
    return { ...piece, entries: piece.entries.map((entry) => ({ ...entry, isOwn: false })) };
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    reading.note(`the call ${quoted(call.id)} is not stored: ${error.message}`);
    return null;
  }
}

function modelled(response: unknown, { model, provider }: Json): Json {
  return { model, provider, ...objectIn(response) };
}

/** An output that is no message is the answer only if the request asked for JSON. */
function answerOf(output: unknown, request: Json, reading: Reading): unknown {
  if (!isFilled(output)) {
    reading.note('calls without output are stored without an answer');
    return null;
  }
  if (Array.isArray(output) && output.every((each) => 'role' in objectIn(each))) {
    return restored(output, reading);
  }
  if (answerIn(output) !== null) return output;
  const fields = new Fields(request);
  const settings = { ...request, ...objectIn(unpacked(fields.first('modelparameters', 'config'))) };
  const format = new Fields(settings).first('responseformat', 'responsemimetype');
  if (typeof output !== 'object' || /json/.test(JSON.stringify(format ?? ''))) {
    return JSON.stringify(output);
  }
  reading.note(`an output that is ${described(output)} is stored as data, which windows leave out`);
  return { role: 'assistant', content: [{ type: 'data-output', data: output }] };
}

/** Undoes what the integrations of tracing tools do to tools. */
function restored(messages: readonly unknown[], { note }: Reading): unknown[] {
  const tools = new Set<unknown>();
  return messages.flatMap((message) => {
    if (!isJson(message)) return [message];
    const { role, content, tool_calls: own, additional_kwargs: extra } = message;
    // LangChain's handler appends the definitions as messages.
    if (role === 'tool' && !isFilled(message['tool_call_id']) && isDefinition(content)) {
      note('definitions of tools are not stored');
      return [];
    }
    // Koog writes calls as JSON text.
    const calls = role === 'assistant' || role === 'tool' ? listIn(unpacked(content)) : [];
    if (calls.length > 0 && calls.every(isCall)) {
      return [{ ...message, role: 'assistant', content: null, tool_calls: calls }];
    }
    for (const call of listIn(own ?? objectIn(extra)['tool_calls']).map(objectIn)) {
      tools.add(objectIn(call['function'] ?? call)['name']);
    }
    // The handler for JavaScript gives a result the name of its tool as role.
    const isResult = isText(role) && tools.has(role) && knownRole(role) === undefined;
    return [isResult ? { ...message, role: 'tool', name: role } : message];
  });
}

function isDefinition(content: unknown): boolean {
  const fields = new Fields(objectIn(objectIn(content)['function'] ?? content));
  const isFunction = objectIn(content)['type'] === 'function' && !fields.has('arguments');
  return fields.has('name') && (isFunction || fields.has('parameters', 'inputschema'));
}

function isCall(value: unknown): boolean {
  const { id, type, function: inner } = objectIn(value);
  return isText(id) && type === 'function' && 'arguments' in objectIn(inner);
}
