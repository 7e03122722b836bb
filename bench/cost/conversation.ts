/** The conversation that all subjects play, its model calls, and the window that is guaranteed. */
import { PartRole, RoleKind, type NewMessage } from '../../src/contexts/index.ts';
import type { Chat } from '../chats.ts';

/** A message of a prompt. A cache reuses the messages up to the first whose key differs. */
export interface Shown {
  readonly key: string;
  readonly tokens: number;
  /** JSON of its parts. */
  readonly text: string;
}

export interface Entry extends Shown {
  readonly message: NewMessage;
  /** Number of the conversation that it came from. */
  readonly visit: number;
}

export interface Limits {
  readonly budget: number;
  /** Tokens that every window must show. */
  readonly kept: number;
}

/** Words with both letters and digits, such as booking numbers. */
const ID = /\b(?=\w*\d)(?=\w*[A-Za-z])\w{5,40}\b/g;

export function tokensOf(prompt: readonly Shown[]): number {
  return prompt.reduce((sum, { tokens }) => sum + tokens, 0);
}

/** All chats as one context, with the system messages of the first. */
export class Conversation {
  readonly log: readonly Entry[];
  /** Positions of the answers. Each follows a model call. */
  readonly calls: readonly number[];
  /** The system messages that open the log. */
  readonly opening: readonly Entry[];

  constructor(chats: readonly Chat[]) {
    this.log = chats
      .flatMap(({ messages }, visit) => messages.map((message) => ({ message, visit })))
      .filter(({ message, visit }) => visit === 0 || message.roleKind !== RoleKind.system)
      .map(({ message, visit }, at) => {
        const text = Buffer.from(message.partsText).toString();
        return { message, visit, key: String(at), tokens: message.tokens, text };
      });
    const isAnswer = (at: number): boolean => this.log[at]?.message.roleKind === RoleKind.assistant;
    this.calls = [...this.log.keys()].filter((at) => at > 0 && isAnswer(at) && !isAnswer(at - 1));
    const end = this.log.findIndex(({ message }) => message.roleKind !== RoleKind.system);
    this.opening = this.log.slice(0, end);
  }

  /** Whether call `number` is the first of its visit. */
  beginsVisit(number: number): boolean {
    const visitOf = (call: number): number | undefined => this.log[this.calls[call] ?? -1]?.visit;
    return visitOf(number) !== visitOf(number - 1);
  }

  /**
   * The least window before position `end`: the system messages, the newest user message, and the
   * newest messages up to `kept` tokens in all. No result is separated from its call.
   */
  guaranteed(end: number, { budget, kept }: Limits): Entry[] {
    const answers = ({ message }: Entry): boolean =>
      message.parts.some(({ role }) => role === PartRole.result);
    const task = this.log.findLastIndex(
      (entry, at) => at < end && entry.message.roleKind === RoleKind.user && !answers(entry),
    );
    let tokens = tokensOf(this.opening) + (this.log[task]?.tokens ?? 0);
    let from = end;
    for (let at = end - 1; at >= this.opening.length; at--) {
      const entry = this.log[at];
      if (entry === undefined) break;
      if (at !== task) tokens += entry.tokens;
      if (tokens > budget && from < end) break;
      if (answers(entry)) continue;
      from = at;
      if (tokens >= kept) break;
    }
    const before = task < from ? this.log.slice(task, task + 1) : [];
    return [...this.opening, ...before, ...this.log.slice(from, end)];
  }

  /** Ids in the tool calls at `at` that an earlier message of the same visit has. */
  idsNeeded(at: number): string[] {
    const entry = this.log[at];
    if (entry === undefined) return [];
    const { parts, partsText } = entry.message;
    const ids = parts
      .filter(({ role }) => role === PartRole.call)
      .flatMap(({ start, end, callId }) => {
        const text = Buffer.from(partsText.subarray(start, end)).toString();
        return text.replaceAll(callId, '').replaceAll(/\\./g, ' ').match(ID) ?? [];
      });
    const earlier = this.log.slice(0, at).filter(({ visit }) => visit === entry.visit);
    return [...new Set(ids)].filter((id) => earlier.some(({ text }) => text.includes(id)));
  }
}
