/**
 * Proposals on their way to the leader's node, and their outcomes on the way back. Outcomes are JSON.
 *
 *   proposal = group u16, flags u8, (length u8, trace)?, command                       big-endian
 */
import type { GroupId, NodeId } from '../../raft/types.ts';

/** `essential`: frees space or ends something, and is taken while the disk is low. */
export type Urgency = 'normal' | 'essential';

export interface Proposal {
  readonly group: GroupId;
  readonly command: Uint8Array;
  readonly urgency: Urgency;
  /** Trace context, if the command is traced. */
  readonly trace: Uint8Array | null;
}

export type Outcome =
  /** `index`: a replica that has applied it has the write. Only the answer to another node has it. */
  | { readonly status: 'applied'; readonly reply: unknown; readonly index?: number }
  | { readonly status: 'not_applied'; readonly reason: string; readonly leaderNode: NodeId | null }
  | { readonly status: 'unknown'; readonly reason: string };

const ESSENTIAL = 1;
const TRACED = 2;

export function encodeProposal({ group, command, urgency, trace }: Proposal): Uint8Array {
  const start = trace === null ? 3 : 4 + trace.length;
  const bytes = Buffer.allocUnsafe(start + command.length);
  bytes[0] = group >> 8;
  bytes[1] = group & 255;
  bytes[2] = (urgency === 'essential' ? ESSENTIAL : 0) | (trace === null ? 0 : TRACED);
  if (trace !== null) {
    bytes[3] = trace.length;
    bytes.set(trace, 4);
  }
  bytes.set(command, start);
  return bytes;
}

/** Throws RangeError. */
export function decodeProposal(bytes: Uint8Array): Proposal {
  const flags = bytes[2] ?? 0;
  const start = (flags & TRACED) === 0 ? 3 : 4 + (bytes[3] ?? 0);
  if (bytes.length <= start) throw new RangeError('propose request too short');
  return {
    group: (bytes[0] ?? 0) * 256 + (bytes[1] ?? 0),
    // Copied: a command lives as long as its log entry, and must not keep the whole frame in memory.
    command: bytes.slice(start),
    urgency: (flags & ESSENTIAL) === 0 ? 'normal' : 'essential',
    trace: start === 3 ? null : bytes.slice(4, start),
  };
}

export function encodeOutcome(outcome: Outcome): Uint8Array {
  return Buffer.from(JSON.stringify(outcome));
}

/** An answer that cannot be read says nothing about the command: its outcome is unknown. */
export function decodeOutcome(bytes: Uint8Array): Outcome {
  try {
    const outcome = JSON.parse(Buffer.from(bytes).toString()) as Outcome | null;
    if (outcome?.status === 'applied' || outcome?.status === 'not_applied' || outcome?.status === 'unknown') return outcome;
  } catch {
    // Not JSON.
  }
  return { status: 'unknown', reason: "the leader's node gave no valid answer" };
}
