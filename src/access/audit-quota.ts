/**
 * Bounds the audit lines of calls that anyone can repeat without end and that change nothing, and
 * counts those that it leaves out. All bounds are for one minute on one node.
 */
import type { AuditLine } from './audit-line.ts';

const WINDOW_MS = 60_000;
const CALLER_LINES_MAX = 60;
/** Refusals of all callers of a kind. Separate, so that a scan cannot hide those of a known user. */
const REFUSALS_MAX = { anonymous: 120, known: 600 } as const;
/** Entries of the maps of readers. Beyond it reads are written, as they show who has which data. */
const READS_MAX = 100_000;
/** Callers that a count names. */
const NAMED_MAX = 10;

export interface Caller {
  /** `anonymous`: without a valid credential. */
  readonly kind: keyof typeof REFUSALS_MAX;
  readonly name: string;
}

type Named = Pick<AuditLine, 'who' | 'via' | 'tenant' | 'address' | 'status'> & { count: number };

export interface Omitted {
  readonly since: string;
  count: number;
  /** The first ones, by status. */
  readonly callers: Map<string, Named>;
}

export class AuditQuota {
  readonly #hasRoom: () => boolean;
  #window = newWindow(-Infinity, false);
  #omitted: Omitted | null = null;

  /** `hasRoom`: whether the disk of the trail has space to spare. */
  constructor(hasRoom: () => boolean) {
    this.#hasRoom = hasRoom;
  }

  /** False if the line is counted instead. */
  admits(line: AuditLine, caller: Caller, nowMs: number): boolean {
    if (nowMs >= this.#window.endsMs) this.#window = newWindow(nowMs + WINDOW_MS, this.#hasRoom());
    if (line.outcome === 'ok' ? this.#admitsRead(line, caller) : this.#admitsRefusal(caller)) {
      return true;
    }
    this.#count(line, caller);
    return false;
  }

  /** The lines that were left out since the last call; null if there are none. */
  takeOmitted(): Omitted | null {
    const omitted = this.#omitted;
    this.#omitted = null;
    return omitted;
  }

  #admitsRefusal({ kind, name }: Caller): boolean {
    const { hasRoom, refusals, byKind } = this.#window;
    const key = `${kind} ${name}`;
    const used = refusals.get(key) ?? 0;
    if (!hasRoom || used >= CALLER_LINES_MAX || byKind[kind] >= REFUSALS_MAX[kind]) return false;
    refusals.set(key, used + 1);
    byKind[kind]++;
    return true;
  }

  /** Only a repeated read is left out, so a flood cannot hide the read of another context. */
  #admitsRead({ what, context }: AuditLine, { name }: Caller): boolean {
    const { hasRoom, reads, seen } = this.#window;
    const key = `${name}\n${what}\n${context ?? ''}`;
    const used = reads.get(name) ?? 0;
    if (seen.has(key) && (!hasRoom || used >= CALLER_LINES_MAX)) return false;
    if (!seen.has(key) && seen.size >= READS_MAX) return true;
    seen.add(key);
    reads.set(name, used + 1);
    return true;
  }

  #count({ who, via, tenant, address, status }: AuditLine, { name }: Caller): void {
    this.#omitted ??= { since: new Date().toISOString(), count: 0, callers: new Map() };
    this.#omitted.count++;
    const { callers } = this.#omitted;
    const key = `${status} ${name}`;
    const named = callers.get(key);
    if (named !== undefined) named.count++;
    else if (callers.size < NAMED_MAX) {
      callers.set(key, { who, via, tenant, address, status, count: 1 });
    }
  }
}

function newWindow(endsMs: number, hasRoom: boolean) {
  return {
    endsMs,
    hasRoom,
    byKind: { anonymous: 0, known: 0 },
    refusals: new Map<string, number>(),
    reads: new Map<string, number>(),
    seen: new Set<string>(),
  };
}
