/**
 * Tool calls and results. A table of part types recognises them at the edge, where parts are parsed. Apply pairs them by call id:
 * a result belongs to the nearest earlier unanswered call of its id, since real logs reuse ids. A further result of an answered
 * call joins it. A result whose id was never called is an ordinary part.
 */
import { ASCENDING, list, record, row } from '../../base/codec.ts';
import type { Codec, ValueOf } from '../../base/codec.ts';
import { PartRole, readPlace, rowLinks, rowParts, writePlace } from './message.ts';
import type { Link, MessageRow, PartInfo, Place } from './message.ts';
import { isPydanticPart, partType } from './part-types.ts';
import type { Removals } from './past-messages.ts';
import type { Rows, Write } from './tables.ts';

/** Longest call id that is stored as it is, in UTF-16 units; a longer one is replaced by its start and a hash. */
const CALL_ID_UNITS_MAX = 200;

interface PairRule {
  readonly role: PartRole;
  /** Fields that may hold the call id, `a.b` for one inside `a`; the first that is a non-empty string counts. */
  readonly ids: readonly string[];
}

const call = (...ids: string[]): PairRule => ({ role: PartRole.call, ids });
const result = (...ids: string[]): PairRule => ({ role: PartRole.result, ids });

/** Id fields of the layouts that share the part types `tool_call` and `tool_result`. */
const ANY_ID = ['toolCallId', 'tool_call_id', 'tool_use_id', 'toolUseId', 'call_id', 'callId', 'id'];
/** Fields that name the call from elsewhere; a result may carry an `id` of its own. */
const REFERENCES = ['tool_use_id', 'toolUseId', 'tool_call_id', 'toolCallId', 'call_id', 'callId'];
const APPROVED = ['approval_request_id', 'providerData.approval_request_id'];

/** Part types by name. archiver/views.ts has the same in SQL, and a test holds the two together. */
const RULES: ReadonlyMap<string, PairRule> = new Map([
  // OpenAI chat, Mistral, Cohere, LiteLLM: entries of `tool_calls` sent as parts.
  ['function', call('id')],
  ['custom', call('id')],
  // OpenAI Responses and Agents SDKs, beside SUFFIXES; Google's interactions have no call_id.
  ['function_call', call('call_id', 'callId', 'id')],
  // The reference puts the call's id into `id`, the guide into `call_id`.
  ['local_shell_call_output', result('call_id', 'callId', 'id')],
  ['program', call('call_id', 'callId')],
  ['mcp_approval_request', call('id')],
  ['mcp_approval_response', result(...APPROVED)],
  // Carries its own result; one that had to be approved stays with the approval.
  ['mcp_call', result(...APPROVED)],
  // Anthropic blocks, MCP sampling.
  ['tool_use', call('id', 'tool_use_id')],
  ['server_tool_use', call('id')],
  ['mcp_tool_use', call('id')],
  // LangChain, and hand-made layouts; Anthropic's and MCP's `tool_result` is among them.
  ['tool_call', call(...ANY_ID)],
  ['tool_result', result(...ANY_ID)],
  ['invalid_tool_call', call('id')],
  ['server_tool_call', call('id')],
  // AI SDK model messages, Pydantic AI. They take precedence over the `tool-NAME` rule.
  ['tool-call', call('toolCallId', 'tool_call_id')],
  ['tool-result', result('toolCallId')],
  ['tool-error', result('toolCallId')],
  ['tool-return', result('tool_call_id')],
  ['builtin-tool-call', call('tool_call_id')],
  ['tool-approval-request', call('approvalId')],
  ['tool-approval-response', result('approvalId')],
  // Mistral conversations.
  ['function.call', call('tool_call_id', 'toolCallId')],
  // Google's interactions: steps that the server runs.
  ['google_search_call', call('id')],
  ['google_maps_call', call('id')],
  ['url_context_call', call('id')],
  ['code_execution_call', call('id')],
  ['mcp_server_tool_call', call('id')],
  ['processing_call', call('id')],
  ['retrieval_call', call('id')],
  // Gemini and Bedrock Converse: parts without a type are known by their only member. Gemini may leave out the id.
  ['functionCall', call('functionCall.id', 'functionCall.name')],
  ['functionResponse', result('functionResponse.id', 'functionResponse.name')],
  ['toolUse', call('toolUse.toolUseId')],
  ['toolResult', result('toolResult.toolUseId')],
]);

/** Rules by suffix: Responses items, Anthropic's and LangChain's server tools, Google's interactions. */
const SUFFIXES: readonly (readonly [end: string, rule: PairRule])[] = [
  // Without a call_id it carries its own result (`web_search_call`).
  ['_call', call('call_id', 'callId')],
  ['_output', result(...REFERENCES)],
  ['_result', result(...REFERENCES)],
];

/** Rule for any other type: a part of a chat tool message, which names its call. */
const CHAT_RESULT: PairRule = result('tool_call_id', 'toolCallId');
const UI_TOOL_PART: readonly string[] = ['toolCallId'];

const NONE: { readonly role: PartRole; readonly callId: string } = { role: PartRole.none, callId: '' };

type Part = Readonly<Record<string, unknown>>;

/** The type by which a part is looked up: the Agents SDK for JavaScript puts that of OpenAI's hosted tools into `name`. */
export function pairType(part: Part): unknown {
  return part['type'] === 'hosted_tool_call' ? part['name'] : partType(part);
}

/** Role and call id of a parsed part. A call or result without an id cannot be paired and is an ordinary part. Never throws. */
export function classifyPart(part: Part): { role: PartRole; callId: string } {
  // Pydantic AI also puts call ids on retries of a whole answer and on records of its own state.
  if (isPydanticPart(part) && typeof part['tool_name'] !== 'string') return NONE;
  const type = pairType(part);
  if (typeof type !== 'string' || type === 'text') {
    // The most frequent type; only the text of a chat tool message names a call.
    return part['tool_call_id'] === undefined && part['toolCallId'] === undefined ? NONE : paired(part, CHAT_RESULT);
  }
  const rule = RULES.get(type);
  const isUi = type.startsWith('tool-') || type === 'dynamic-tool';
  const found = rule === undefined ? NONE : paired(part, rule);
  // An application's own tool may have the name of a type above.
  if (found !== NONE || (rule !== undefined && !isUi)) return found;
  if (isUi) return uiToolPart(part);
  return paired(part, SUFFIXES.find(([end]) => type.endsWith(end))?.[1] ?? CHAT_RESULT);
}

function paired(part: Part, rule: PairRule): { role: PartRole; callId: string } {
  const id = idOf(part, rule.ids);
  return id === '' ? NONE : { role: rule.role, callId: id };
}

/** AI SDK UI messages keep a call and its result in one part, which is a mere call until it has a result. */
function uiToolPart(part: Part): { role: PartRole; callId: string } {
  const id = idOf(part, UI_TOOL_PART);
  if (id === '') return NONE;
  const state = part['state'];
  const hasResult =
    part['output'] !== undefined ||
    typeof part['errorText'] === 'string' ||
    (typeof state === 'string' && state.startsWith('output-'));
  return { role: hasResult ? PartRole.both : PartRole.call, callId: id };
}

function idOf(part: Part, fields: readonly string[]): string {
  for (const field of fields) {
    const id = valueAt(part, field);
    if (typeof id === 'string' && id !== '') return id.length <= CALL_ID_UNITS_MAX ? id : shortened(id);
  }
  return '';
}

function valueAt(part: Part, path: string): unknown {
  const dot = path.indexOf('.');
  if (dot === -1) return part[path];
  const inner = part[path.slice(0, dot)];
  return typeof inner === 'object' && inner !== null ? Reflect.get(inner, path.slice(dot + 1)) : undefined;
}

/** Start, length and a 64-bit hash of the id, to keep row keys short. */
function shortened(id: string): string {
  let low = 0x811c9dc5;
  let high = 0x01000193;
  for (let i = 0; i < id.length; i++) {
    const unit = id.charCodeAt(i);
    low = Math.imul(low ^ unit, 0x01000193);
    high = Math.imul(high ^ unit, 0x85ebca6b) ^ (high >>> 13);
  }
  return `${id.slice(0, 64)}~${id.length}~${(low >>> 0).toString(16)}${(high >>> 0).toString(16)}`;
}

/** Unanswered and answered calls kept of one id; older ones are never answered. */
const OPEN_PER_ID_MAX = 16;
/** A result within this many messages of its call is found by looking at the next messages; any other needs a row. */
export const NEAR_MESSAGES = 64;
/** Distant results kept of one message, the earliest. */
const DISTANT_MAX = 1024;

/** Position of a call part. */
interface CallPart {
  readonly place: Place;
  readonly part: number;
}
const CALL_PART: Codec<CallPart> = {
  write: (writer, { part, place }) => writePlace(writer, part, place),
  read(reader) {
    const [part, place] = readPlace(reader);
    return { place, part };
  },
};
const CALLS = record({
  /** Oldest first. */
  open: list(CALL_PART),
  /** The one answered last is the last: a further result still finds its call. */
  answered: list(CALL_PART),
});
type Calls = ValueOf<typeof CALLS>;
const { encode: encodeCalls, decode: decodeCalls } = row(CALLS);
const NO_CALLS: Calls = { open: [], answered: [] };

/** The row of a call id without the calls in messages that are `gone`: null if none is left, undefined if all are. */
export function withoutCalls(value: Uint8Array, isGone: (place: Place) => boolean): Uint8Array | null | undefined {
  const calls = decodeCalls(value) ?? NO_CALLS;
  const open = calls.open.filter(({ place }) => !isGone(place));
  const answered = calls.answered.filter(({ place }) => !isGone(place));
  if (open.length + answered.length === 0) return null;
  return open.length + answered.length === calls.open.length + calls.answered.length ? undefined : encodeCalls({ open, answered });
}

/** Seqs of the distant results of one message's calls, ascending. */
export const { encode: encodeAnswers, decode: decodeAnswers } = row(ASCENDING);

/** Whether a result needs a row to be found from its call. */
export function isDistant(call: Place, result: Place): boolean {
  return result > 0 && (call < 0 || result - call > NEAR_MESSAGES);
}

export function callsIn(message: MessageRow): Set<string> {
  return new Set(rowParts(message).flatMap(({ role, callId }) => (role === PartRole.call ? [callId] : [])));
}

/** Whether the message has only results of calls that are gone. `callsAt`: the ids that a message has now. */
export function isOrphan(message: MessageRow, callsAt: (place: Place) => ReadonlySet<string> | undefined): boolean {
  if (message.linkCount === 0) return false;
  const parts = rowParts(message);
  return message.linkCount === parts.length && rowLinks(message).every(({ part, target }) => callsAt(target)?.has(parts[part]?.callId ?? '') !== true);
}

/** Row key of a place: log and replacement messages share one table. */
export function answersKey(place: Place): number {
  return place < 0 ? -place * 2 + 1 : place * 2;
}

const NO_LINKS: readonly Link[] = [];

/** Adds a call to calls in the order of the log. Those of replacements have no place in it: an earlier one comes first. */
function inserted(calls: readonly CallPart[], call: CallPart): CallPart[] {
  const later = calls.findIndex(({ place, part }) => place > 0 && (place > call.place || (place === call.place && part > call.part)));
  return later === -1 ? [...calls, call] : [...calls.slice(0, later), call, ...calls.slice(later)];
}

/** Pairs the parts of the messages that one command adds, with each other and with those that `rows` remembers. */
export class CallTracker {
  readonly #rows: Pick<Rows, 'get'> | null;
  readonly #context: string;
  readonly #removals: Removals | null;
  /** By call id: what this command changed. */
  readonly #calls = new Map<string, Calls>();
  /** By place of the call's message. */
  readonly #distant = new Map<Place, number[]>();

  /**
   * Without rows the tracker pairs only the messages added to it, as those of a replacement. Removed messages answer no call, and
   * theirs are not answered.
   */
  constructor(rows: Pick<Rows, 'get'> | null, context: string, removals: Removals | null = null) {
    this.#rows = rows;
    this.#context = context;
    this.#removals = removals;
  }

  /** Adds the message at `place`; returns the calls that its results belong to: calls in messages that `accepts` is true of. */
  add(parts: readonly PartInfo[], place: Place, accepts: (call: Place) => boolean = () => true): readonly Link[] {
    let links: Link[] | null = null;
    for (let i = 0; i < parts.length; i++) {
      const info = parts[i];
      if (info === undefined || info.role === PartRole.none || info.role === PartRole.both) continue;
      const { open, answered } = this.#callsOf(info.callId);
      if (info.role === PartRole.call) {
        this.#calls.set(info.callId, { open: [...open, { place, part: i }].slice(-OPEN_PER_ID_MAX), answered });
        continue;
      }
      const isAccepted = (call: CallPart): boolean => accepts(call.place);
      const call = open.findLast(isAccepted) ?? answered.findLast(isAccepted);
      if (call === undefined) continue;
      this.#answer(info.callId, { open, answered }, call);
      if (isDistant(call.place, place)) this.#addDistant(call.place, place);
      links ??= [];
      links.push({ part: i, target: call.place, targetPart: call.part });
    }
    return links ?? NO_LINKS;
  }

  /** Takes over the calls of a replacement: later results in the log may answer them. */
  addAll(other: CallTracker): void {
    for (const [id, theirs] of other.#calls) {
      const { open, answered } = this.#callsOf(id);
      this.#calls.set(id, { open: [...open, ...theirs.open].slice(-OPEN_PER_ID_MAX), answered: [...answered, ...theirs.answered].slice(-OPEN_PER_ID_MAX) });
    }
  }

  /**
   * Replaces the message at `place`. Calls and results that the old and the new message have in common keep their pairs; new
   * results answer only calls in messages that `accepts` is true of.
   */
  replace(old: MessageRow, parts: readonly PartInfo[], place: Place, accepts: (call: Place) => boolean): readonly Link[] {
    const oldParts = rowParts(old);
    const ids = (of: readonly PartInfo[], role: PartRole): Map<string, number[]> => {
      const indices = new Map<string, number[]>();
      for (const [i, part] of of.entries()) if (part.role === role) indices.set(part.callId, [...(indices.get(part.callId) ?? []), i]);
      return indices;
    };
    const callsNow = ids(parts, PartRole.call);
    const callsThen = ids(oldParts, PartRole.call);
    for (const id of new Set([...callsThen.keys(), ...callsNow.keys()])) {
      const then = callsThen.get(id) ?? [];
      const now = callsNow.get(id) ?? [];
      const { open, answered } = this.#callsOf(id);
      const moved = (calls: readonly CallPart[]): CallPart[] => calls.flatMap((call) => {
        const part = call.place === place ? now[then.indexOf(call.part)] : call.part;
        return part === undefined ? [] : [{ place: call.place, part }];
      });
      const added = now.slice(then.length).map((part) => ({ place, part }));
      this.#calls.set(id, { open: added.reduce(inserted, moved(open)).slice(-OPEN_PER_ID_MAX), answered: moved(answered) });
    }
    const linksThen = Map.groupBy(rowLinks(old), ({ part }) => oldParts[part]?.callId ?? '');
    const links: Link[] = [];
    for (const [id, indices] of ids(parts, PartRole.result)) {
      const kept = linksThen.get(id) ?? [];
      for (const part of indices) {
        const link = kept.shift();
        const { open, answered } = this.#callsOf(id);
        const call = link === undefined ? [...answered, ...open].findLast((one) => one.place < place && accepts(one.place)) : { place: link.target, part: link.targetPart };
        if (call === undefined) continue;
        if (link === undefined) this.#answer(id, { open, answered }, call);
        if (isDistant(call.place, place)) this.#addDistant(call.place, place);
        links.push({ part, target: call.place, targetPart: call.part });
      }
    }
    for (const [id, left] of linksThen) this.#reopen(id, left);
    return links.sort((a, b) => a.part - b.part);
  }

  /** The message was removed: its results no longer answer their calls. */
  remove(row: MessageRow): void {
    if (row.linkCount === 0) return;
    const parts = rowParts(row);
    for (const [id, links] of Map.groupBy(rowLinks(row), ({ part }) => parts[part]?.callId ?? '')) this.#reopen(id, links);
  }

  #answer(id: string, { open, answered }: Calls, call: CallPart): void {
    const others = ({ place, part }: CallPart): boolean => place !== call.place || part !== call.part;
    this.#calls.set(id, { open: open.filter(others), answered: [...answered.filter(others), call].slice(-OPEN_PER_ID_MAX) });
  }

  /** The calls that these results answered wait for one again. An edit may have moved a call within its message, or removed it. */
  #reopen(id: string, links: readonly Link[]): void {
    for (const { target, targetPart } of links) {
      const { open, answered } = this.#callsOf(id);
      const ofMessage = answered.filter(({ place }) => place === target);
      const call = ofMessage.find(({ part }) => part === targetPart) ?? ofMessage[0];
      if (call === undefined) continue;
      this.#calls.set(id, { open: inserted(open, call).slice(-OPEN_PER_ID_MAX), answered: answered.filter((one) => one !== call) });
    }
  }

  /** Adds the rows that changed. */
  flush(writes: Write[]): void {
    const context = this.#context;
    for (const [place, seqs] of this.#distant) writes.push({ table: 'answers', context, key: answersKey(place), value: encodeAnswers(seqs) });
    for (const [id, calls] of this.#calls) writes.push({ table: 'openCall', context, key: id, value: encodeCalls(calls) });
  }

  #addDistant(call: Place, seq: number): void {
    const seqs = this.#distant.get(call) ?? this.#read('answers', answersKey(call), decodeAnswers)?.slice() ?? [];
    this.#distant.set(call, seqs);
    // A message with several results for one call is listed once. An edit can add an earlier one.
    const before = seqs.findLastIndex((other) => other <= seq);
    if (seqs[before] === seq) return;
    seqs.splice(before + 1, 0, seq);
    if (seqs.length > DISTANT_MAX) seqs.pop();
  }

  #callsOf(id: string): Calls {
    const calls = this.#calls.get(id) ?? this.#read('openCall', id, decodeCalls) ?? NO_CALLS;
    const removals = this.#removals;
    if (removals === null || calls === NO_CALLS) return calls;
    const isCurrent = ({ place }: CallPart): boolean => place < 0 || removals.versionOf(place) === 0;
    return { open: calls.open.filter(isCurrent), answered: calls.answered.filter(isCurrent) };
  }

  #read<T>(table: 'answers' | 'openCall', key: number | string, decode: (bytes: Uint8Array) => T | null): T | null {
    const value = this.#rows?.get(table, this.#context, key);
    return value === undefined ? null : decode(value);
  }
}
