/**
 * Pairs tool calls and results in apply, by the rule of src/messages/call-pairs.ts, and keeps the open calls in rows. Before
 * LIFE_FORMAT a result answered the newest open call of its id. A result whose id was never called is an ordinary part.
 */
import { answeredCall } from '../../messages/call-pairs.ts';
import { NO_ID } from '../../messages/tool-parts.ts';
import { ASCENDING, list, record, row } from '../../base/codec.ts';
import type { Codec, ValueOf } from '../../base/codec.ts';
import type { ContextHeader } from './context-record.ts';
import { hasRule } from './format-rules.ts';
import { decodeMessageRow, PartRole, readPlace, RoleKind, rowLinks, rowParts, writePlace } from './message.ts';
import type { Link, MessageRow, NewMessage, PartInfo, Place } from './message.ts';
import type { Removals } from './past-messages.ts';
import type { Rows, Table, Write } from './tables.ts';
import { EMPTY_WINDOW, inWindow, type WindowState } from './window-state.ts';

/** Unanswered and answered calls kept of one id; older ones are never answered. */
const OPEN_PER_ID_MAX = 16;
/** The same for unanswered calls from LIFE_FORMAT on: all parallel calls of a step may share an id. */
const PARALLEL_MAX = 256;
/** A result within this many messages of its call is found by looking at the next messages; any other needs a row. */
export const NEAR_MESSAGES = 64;
/** Distant results kept of one message, the earliest. */
export const DISTANT_MAX = 1024;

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

/** Index of the call that a link names: an edit may have moved it within its message. -1 if it is gone. */
export function callPartOf(parts: readonly PartInfo[], linked: number, id: string | undefined): number {
  const isCall = (part: PartInfo | undefined): boolean => part?.role === PartRole.call && part.callId === id;
  return isCall(parts[linked]) ? linked : parts.findIndex(isCall);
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

type Paired = Pick<NewMessage, 'roleKind' | 'parts'>;

/** Pairs the parts of the messages that one command adds, with each other and with those that `rows` remembers. */
export class CallTracker {
  readonly #rows: Pick<Rows, 'get'> | null;
  readonly #context: string;
  readonly #removals: Removals | null;
  readonly #hasSteps: boolean;
  readonly #openMax: number;
  readonly #window: WindowState;
  /** Messages that were added or read. Null for one outside the window, since it may be trimmed. */
  readonly #messages = new Map<Place, Paired | null>();
  /** By call id: what this command changed. */
  readonly #calls = new Map<string, Calls>();
  /** By place of the call's message. */
  readonly #distant = new Map<Place, number[]>();

  /**
   * Without rows the tracker pairs only the messages added to it, as those of a replacement. Removed messages answer no call, and
   * theirs are not answered.
   */
  constructor(rows: Pick<Rows, 'get'> | null, { context, format, header }: { readonly context: string; readonly format: number; readonly header?: ContextHeader }, removals: Removals | null = null) {
    this.#rows = rows;
    this.#context = context;
    this.#removals = removals;
    this.#window = header?.window ?? EMPTY_WINDOW;
    this.#hasSteps = hasRule(format, 'sharedCallIds');
    this.#openMax = this.#hasSteps ? PARALLEL_MAX : OPEN_PER_ID_MAX;
  }

  /** Adds the message at `place`; returns the calls that its results belong to: calls in messages that `accepts` is true of. */
  add(message: Paired, place: Place, accepts: (call: Place) => boolean = () => true): readonly Link[] {
    const { parts } = message;
    this.#messages.set(place, message);
    let links: Link[] | null = null;
    for (let i = 0; i < parts.length; i++) {
      const info = parts[i];
      if (info === undefined || info.role === PartRole.none || info.role === PartRole.both) continue;
      const { open, answered } = this.#callsOf(info.callId);
      if (info.role === PartRole.call) {
        this.#calls.set(info.callId, { open: [...open, { place, part: i }].slice(-this.#openMax), answered });
        continue;
      }
      const isAccepted = (call: CallPart): boolean => accepts(call.place);
      const call = this.#next(open.filter(isAccepted)) ?? (this.#hasSteps && info.callId === NO_ID ? undefined : answered.findLast(isAccepted));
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
      this.#calls.set(id, { open: [...open, ...theirs.open].slice(-this.#openMax), answered: [...answered, ...theirs.answered].slice(-OPEN_PER_ID_MAX) });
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
      this.#calls.set(id, { open: added.reduce(inserted, moved(open)).slice(-this.#openMax), answered: moved(answered) });
    }
    const linksThen = Map.groupBy(rowLinks(old), ({ part }) => oldParts[part]?.callId ?? '');
    const links: Link[] = [];
    for (const [id, indices] of ids(parts, PartRole.result)) {
      const kept = linksThen.get(id) ?? [];
      for (const part of indices) {
        const link = kept.shift();
        const { open, answered } = this.#callsOf(id);
        const isEarlier = (one: CallPart): boolean => one.place < place && accepts(one.place);
        const call = link === undefined ? (this.#next(open.filter(isEarlier)) ?? answered.findLast(isEarlier)) : { place: link.target, part: link.targetPart };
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

  #next(open: readonly CallPart[]): CallPart | undefined {
    return answeredCall(open, (earlier, later) => this.#hasSteps && this.#shareStep(earlier, later));
  }

  /** Whether neither a result nor a message of the user lies between two calls. */
  #shareStep(earlier: CallPart, later: CallPart): boolean {
    const sign = Math.sign(later.place);
    const distance = (later.place - earlier.place) * sign;
    if (Math.sign(earlier.place) !== sign || distance < 0 || distance > NEAR_MESSAGES) return false;
    for (let i = 0; i <= distance; i++) {
      const place = earlier.place + i * sign;
      if (place > 0 && (this.#removals?.versionOf(place) ?? 0) > 0) continue;
      const message = this.#messageAt(place);
      if (message === null || (i > 0 && message.roleKind === RoleKind.user)) return false;
      const between = message.parts.slice(i === 0 ? earlier.part : 0, i === distance ? later.part : undefined);
      if (between.some(({ role }) => role === PartRole.result)) return false;
    }
    return true;
  }

  #messageAt(place: Place): Paired | null {
    if (!this.#messages.has(place)) {
      const row = inWindow(this.#window, place) ? this.#read(place < 0 ? 'replacement' : 'message', Math.abs(place), decodeMessageRow) : null;
      this.#messages.set(place, row === null ? null : { roleKind: row.roleKind, parts: rowParts(row) });
    }
    return this.#messages.get(place) ?? null;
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
      this.#calls.set(id, { open: inserted(open, call).slice(-this.#openMax), answered: answered.filter((one) => one !== call) });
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

  #read<T>(table: Table, key: number | string, decode: (bytes: Uint8Array | undefined) => T | null): T | null {
    return decode(this.#rows?.get(table, this.#context, key));
  }
}
