/** Reads a replayed conversation back and counts lost, changed and repeated messages. */
import type { Answer, ReplayClient } from './replay-client.ts';
import { membersIn, messagesIn } from './replay-file.ts';
import type { Members, ReplayMessage } from './replay-file.ts';

const PAGE = 500;

type Page = { readonly next_seq?: number | null };

export interface ReadMessage {
  readonly seq: number;
  readonly role: Buffer;
  readonly parts: Buffer;
  readonly metadata: Buffer;
}

export interface Comparison {
  readonly lost: number;
  readonly changed: number;
  readonly repeated: number;
  /** The first difference, in words; null when there is none. */
  readonly first: string | null;
}

/** Reads all messages of a context in pages, starting at the given node. Throws where an answer is not a page. */
export async function readBack(client: ReplayClient, path: string, node: number): Promise<ReadMessage[]> {
  const messages: ReadMessage[] = [];
  let from: number | null = 1;
  while (from !== null) {
    const answer: Answer<Page> = await client.call({ path: `${path}/messages`, query: { from_seq: from, limit: PAGE } }, node);
    const next: number | null = answer.value.next_seq ?? null;
    messages.push(...messagesIn(membersIn(answer.body)).map(readMessage));
    if (next !== null && next <= from) throw new Error(`next_seq ${next} does not go on from ${from}`);
    from = next;
  }
  return messages;
}

function readMessage(members: Members): ReadMessage {
  const empty = Buffer.alloc(0);
  return {
    seq: Number(members.get('seq')?.toString() ?? Number.NaN),
    role: members.get('role') ?? empty,
    parts: members.get('parts') ?? empty,
    metadata: members.get('metadata') ?? empty,
  };
}

/**
 * Compares what was acknowledged with what is there. `unknown` is a message sent without ever an answer: it may be
 * there, as the last one, or not.
 */
export function compare(acknowledged: readonly ReplayMessage[], found: readonly ReadMessage[], unknown: ReplayMessage | null): Comparison {
  let lost = 0;
  let changed = 0;
  let repeated = 0;
  let first: string | null = null;
  const note = (what: string): void => {
    first ??= what;
  };
  let due = 0;
  let at = 0;
  while (at < found.length) {
    const have = found[at];
    if (have === undefined) break;
    if (have.seq !== at + 1) note(`position ${at + 1} has seq ${have.seq}`);
    const wanted = acknowledged[due];
    const before = acknowledged[due - 1];
    const after = acknowledged[due + 1];
    if (wanted !== undefined && same(wanted, have)) {
      if (have.seq !== at + 1) changed += 1;
      due += 1;
      at += 1;
    } else if (wanted === undefined && at === found.length - 1 && unknown !== null && same(unknown, have)) {
      at += 1;
    } else if (wanted === undefined || (before !== undefined && same(before, have))) {
      note(`message ${due} is there again as seq ${have.seq}`);
      repeated += 1;
      at += 1;
    } else if (after !== undefined && same(after, have)) {
      note(`message ${due + 1} is missing`);
      lost += 1;
      due += 1;
    } else {
      note(`message ${due + 1} differs: sent ${excerpt(wanted.parts)}, read ${excerpt(have.parts)}`);
      changed += 1;
      due += 1;
      at += 1;
    }
  }
  if (due < acknowledged.length) note(`the last ${acknowledged.length - due} messages are missing`);
  return { lost: lost + acknowledged.length - due, changed, repeated, first };
}

function same(sent: ReplayMessage, read: ReadMessage): boolean {
  return sent.parts.equals(read.parts) && sent.metadata.equals(read.metadata) && sent.role.equals(read.role);
}

function excerpt(text: Buffer): string {
  return text.length <= 120 ? text.toString('utf8') : `${text.toString('utf8', 0, 120)}…`;
}
