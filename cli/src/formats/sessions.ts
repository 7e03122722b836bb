/** Session logs of coding agents. A record depends on earlier ones, so each file gets its own reader. */
import { numberFrom, stringFrom } from '../../../src/base/json.ts';
import { messageOfItem } from '../../../src/providers/index.ts';
import { LAYOUT } from '../../../sdk/src/adapters/history.ts';
import { splitEntry } from '../../../sdk/src/adapters/claude-agent-sdk/claude-entries.ts';
import { scalarsOf } from './conversations.ts';
import { described, idOf, isJson, isText, objectIn, quoted, type Json } from './fields.ts';
import { Refusal } from './format.ts';
import type { Entry, ForeignMessage, Format, Piece, Reading } from './format.ts';
import { isMessage, readMessage } from './messages.ts';
import { isToolPart, textPart } from './parts.ts';
import { readTime } from './times.ts';
import { usageIn } from './usage.ts';

/** Records that may stand before the first message. */
const CLAUDE_OPENING =
  /^(summary|file-history-snapshot|queue-operation|(permission-)?mode|(custom|ai)-title|last-prompt|agent-\w+)$/;
/** Commands that run without the model, and their output. */
const LOCAL_COMMAND = /^\s*<(bash-(input|stdout|stderr)|command-name|local-command-\w+)>/;

export function claudeCode(): Format {
  let hasBegun = false;
  let hasParents = true;
  const notices = new Set<unknown>();
  /** By entry, its subagent. Older versions write all of them into the session's file, unnamed. */
  const agents = new Map<unknown, string | undefined>();
  let agent: string | undefined;
  function noteAgent({ uuid, parentUuid, agentId }: Json, isPrompt: boolean): void {
    const isFirst = agent === undefined || (isPrompt && hasParents && parentUuid === null);
    agent = idOf(agentId) ?? agents.get(parentUuid) ?? (isFirst ? idOf(uuid) : agent);
    if (!isText(agentId) && isText(uuid)) agents.set(uuid, agent);
  }
  return {
    name: 'Claude Code',
    recognises(record) {
      const { type } = record;
      if (!isText(type) || 'role' in record) return false;
      if ('parentUuid' in record && 'sessionId' in record) return true;
      // A notice with `subtype` looks like a system message of LangChain.
      if (hasBegun) return 'subtype' in record || (!isMessage(record) && !('messages' in record));
      return (
        CLAUDE_OPENING.test(type) &&
        ['sessionId', 'leafUuid', 'snapshot'].some((name) => name in record)
      );
    },
    // `toolUseResult` repeats a result for the terminal.
    read({ toolUseResult: _copy, ...record }, reading) {
      hasBegun = true;
      const { type, uuid, parentUuid, sessionId, isSidechain, timestamp } = record;
      const { role, parts, metadata } = messageIn(record, reading);
      const isSaid = role !== 'entry';
      if (!isSaid && (type === 'user' || type === 'assistant')) {
        const found = described(record['message']);
        throw new Refusal(`its "message" is ${found}. Put its text into "content" there.`);
      }
      if (!isSaid) reading.note(`records of the type ${quoted(type)} are not stored`);
      if (!('parentUuid' in record)) return null;
      // The notice before local commands is listed again each time, with its old place.
      if (notices.has(uuid)) return null;
      const isNotice = record['isMeta'] === true;
      if (isNotice && isText(uuid)) notices.add(uuid);
      const isPrompt = role === 'user' && !isNotice && beginsBranch(parts);
      if (isSidechain === true) noteAgent(record, isPrompt);
      const message = { id: idOf(uuid), role, parts, metadata };
      // Tools that rewrite a session may leave all parents empty.
      if (type === 'assistant') hasParents = parentUuid !== null;
      const parent = isPrompt && hasParents ? (idOf(parentUuid) ?? null) : undefined;
      const id = isSidechain === true ? `${idOf(sessionId)}~agent-${agent ?? 1}` : idOf(sessionId);
      return logPiece(id, {
        node: idOf(uuid),
        parent,
        time: readTime(timestamp, reading),
        message: isSaid ? message : null,
        usage: usageOf(objectIn(record['message'])),
      });
    },
  };
}

/** The last entry of a call that was stopped has no reason to stop, and too few tokens of output. */
function usageOf(message: Json): Entry['usage'] {
  const call = usageIn(message);
  if (call === undefined || message['stop_reason'] !== null) return call;
  return { ...call, usage: { ...call.usage, unfinished: true } };
}

/** Other agents write such logs too, with the messages of their provider. */
function messageIn(record: Json, reading: Reading): ForeignMessage {
  const { role, parts, claude } = splitEntry({ ...record, type: stringFrom(record['type']) });
  const isForeign = role === 'entry' && isMessage(record['message']);
  const [foreign] = isForeign ? readMessage(record['message'], reading) : [];
  return (
    foreign?.message ?? { role, parts: parts.map(objectIn), metadata: { [LAYOUT]: { claude } } }
  );
}

export function codex(): Format {
  let session: string | undefined;
  let count = 0;
  let model: unknown;
  let counted = '';
  /** For each prompt of the current branch, the node before it. */
  let turns: string[] = [];
  const next = (entry: Entry): Piece => logPiece(session, { ...entry, node: String(++count) });
  return {
    name: 'Codex',
    recognises: ({ type, payload }) =>
      isJson(payload) &&
      isText(type) &&
      (count > 0 || type === 'session_meta' || type === 'response_item'),
    read(record, reading) {
      const payload = objectIn(record['payload']);
      const time = readTime(record['timestamp'], reading);
      // A fork has the record of its source directly after its own.
      if (record['type'] === 'session_meta' && count !== 1 && idOf(payload['id']) !== session) {
        const { id, instructions, base_instructions: base, ...rest } = payload;
        [session, count, turns] = [idOf(id), 0, []];
        const text = objectIn(base)['text'] ?? instructions;
        const message = isText(text) ? { role: 'system', parts: [textPart(text)] } : null;
        return { ...next({ message, time }), settings: scalarsOf(rest, reading) };
      }
      if (record['type'] === 'response_item' && isMessage(payload)) {
        if (payload['role'] === 'user') turns.push(String(count));
        const { type, output } = payload;
        const isBlock = type === 'function_call_output' && 'type' in objectIn(output);
        const message = messageOfItem(isBlock ? { ...payload, output: [output] } : payload);
        return next({ message, time });
      }
      if (payload['type'] === 'thread_rolled_back' && numberFrom(payload['num_turns']) > 0) {
        return next({ message: null, parent: turns.splice(-numberFrom(payload['num_turns']))[0] });
      }
      if (record['type'] === 'turn_context') ({ model } = payload);
      // The event is repeated with the same total until the next call.
      const { last_token_usage: last, total_token_usage: total } = objectIn(payload['info']);
      const id = `${session}-${idOf(objectIn(total)['total_tokens']) ?? count}`;
      const usage = usageIn({ tokens: last, model, id });
      if (usage !== undefined) {
        if (id === counted) return null;
        counted = id;
        return logPiece(session, { message: null, usage, node: `usage-${count}-${id}` });
      }
      reading.note(`records of the type ${quoted(typeOf(record))} are not stored`);
      return null;
    },
  };
}

function typeOf({ type, payload }: Json): unknown {
  return type === 'response_item' ? objectIn(payload)['type'] : type;
}

export function logPiece(id: string | undefined, entry: Entry): Piece {
  return { id, arrangement: 'log', isPartial: true, entries: [entry] };
}

/** Parallel results and local commands fork the chain too, but only a prompt begins a branch. */
function beginsBranch(parts: readonly Json[]): boolean {
  const hasResult = parts.some((part) => part['type'] === 'tool_result' || isToolPart(part));
  return !hasResult && !LOCAL_COMMAND.test(stringFrom(parts[0]?.['text']));
}
