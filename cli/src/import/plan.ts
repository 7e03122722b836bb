/**
 * The conversations of an import, between reading and storing. Messages and their index are in a
 * spool. Memory holds one offset for each conversation, and the index of those being stored.
 */
import { isMessageId } from '../../../src/base/message-limits.ts';
import { isShownAsJson } from '../../../src/providers/index.ts';
import type { Settings } from '../../../sdk/src/index.ts';
import {
  at,
  parseExactly,
  quoted,
  Refusal,
  type Entry,
  type ForeignMessage,
  type Piece,
} from '../formats/index.ts';
import { CallIds } from './call-ids.ts';
import { checkConversation, checkMessage, depthOf, fileBytesOf } from './limits.ts';
import { branchesOf, isRows, type Branch, type OrderOptions, type Slot } from './order.ts';
import { Spool } from './spool.ts';

const CONVERSATIONS_MAX = 10_000_000;
const MESSAGES_MAX = 10_000_000;
/** Different notes that are kept. */
const NOTES_MAX = 100;
/** Key of rows whose conversation gets its name at the end of the file. No id is empty. */
export const UNNAMED = '';

export interface Origin {
  /** Such as `chats.jsonl, line 3`. */
  readonly place: string;
  readonly format: string;
  /** The name that version 0.1.0 gave it, if that is not its id. */
  readonly formerId?: string | undefined;
  /** Pieces of one id and one copy are joined. Other copies of that id must agree with them. */
  readonly copy: number;
}

/** A piece in the spool. */
interface Head extends Origin, Pick<Piece, 'arrangement' | 'current' | 'settings'> {
  readonly slots: Slot[];
}

/** Offsets of earlier links of the same conversation, and a piece. */
type Link = readonly [before: readonly number[], head?: Head];

export interface Conversation extends Omit<Origin, 'copy'> {
  readonly id: string;
  readonly settings: Settings;
  readonly slots: readonly Slot[];
}

export interface PlannedMessage extends ForeignMessage {
  readonly inserted_at?: string | undefined;
}

export interface PlanOptions extends OrderOptions {
  /** Of the command line. They have priority over those of the files. */
  readonly settings?: Settings;
}

export class Plan {
  /** Each note with the first place that it applies to. */
  readonly notes = new Map<string, string>();
  readonly #options: PlanOptions;
  readonly #spool: Spool;
  /** Offset of the newest link by id. */
  readonly #links = new Map<string, number>();
  /** By measure, the message that has most of it. */
  readonly #extremes = new Map<string, { amount: number; place: string; offset: number }>();
  #copies = 0;

  constructor(options: PlanOptions, spool = new Spool()) {
    this.#options = options;
    this.#spool = spool;
  }

  note(place: string, text: string): void {
    if (this.notes.has(text) || this.notes.size > NOTES_MAX) return;
    this.notes.set(this.notes.size < NOTES_MAX ? text : 'further notes are not shown', place);
  }

  newCopy(): number {
    return ++this.#copies;
  }

  /** Throws Refusal. */
  add(id: string, { entries, arrangement, current, settings }: Piece, origin: Origin): void {
    const slots = entries.map((entry, index) => {
      if (entries.length === 1) return this.#slotOf(entry, origin.place);
      const name = `message ${index + (entries[0]?.edge === 'first' ? 0 : 1)}`;
      return at(name, () => this.#slotOf(entry, `${origin.place}: ${name}`));
    });
    this.#link(id, [id], { ...origin, arrangement, current, settings, slots });
  }

  nameRows(id: string): void {
    this.#link(id, [id, UNNAMED]);
    this.#links.delete(UNNAMED);
  }

  /** In the order of their first records. Throws Refusal, so one pass checks them all. */
  *conversations(): Generator<Conversation, void> {
    for (const [id, offset] of this.#links) {
      const head = this.#copiesAt(offset).reduce((a, b) => this.#longer(id, a, b));
      const { place, format, formerId } = head;
      const settings = { ...head.settings, ...this.#options.settings };
      const branches = this.#branchesOf(head);
      for (;;) {
        const { done, value: branch } = at(place, () => branches.next());
        if (done === true) break;
        const named =
          branch.name === undefined
            ? { id, formerId, settings }
            : {
                id: `${id}~${branch.name}`,
                settings: { ...settings, metadata: { ...settings.metadata, branch_of: id } },
              };
        at(place, () => checkConversation(named.id, named.settings));
        yield { ...named, place, format, slots: this.#withUniqueIds(branch.slots, place) };
      }
    }
  }

  *messages({ slots, place }: Conversation): Generator<PlannedMessage, void> {
    const calls = new CallIds();
    for (const slot of slots) {
      const read = this.#messageAt(slot);
      const linked = calls.link(read);
      const message = slot.isVerbatim === true ? read : linked;
      if (calls.lacksCall(message)) {
        this.note(
          place,
          'a tool result lacks the call before it, so windows show it as labelled text',
        );
      }
      for (const { type } of message.parts.filter(isShownAsJson)) {
        this.note(place, `windows show a part of the type ${quoted(type)} as JSON`);
      }
      const renamed =
        message.id === slot.id
          ? {}
          : { id: undefined, metadata: { ...message.metadata, id: message.id } };
      // Nodes ignore a token count beside a time. The metadata has the time of such a message.
      const time = message.token_count === undefined ? slot.time : undefined;
      yield {
        ...message,
        ...renamed,
        inserted_at: time === undefined ? undefined : new Date(time).toISOString(),
      };
    }
  }

  /** The largest and the deepest messages: a node that takes them takes all. */
  extremes(): { readonly place: string; readonly message: ForeignMessage }[] {
    const places = new Map(
      [...this.#extremes.values()].map(({ offset, place }) => [offset, place]),
    );
    return [...places].map(([offset, place]) => ({ place, message: this.#messageAt({ offset }) }));
  }

  close(): void {
    this.#spool.close();
  }

  #slotOf({ message, ...position }: Entry, place: string): Slot {
    if (message === null) return position;
    checkMessage(message);
    const depth = depthOf(message);
    const { id, role } = message;
    const text = JSON.stringify(message);
    const offset = this.#spool.add(text);
    const bytes = Buffer.byteLength(text);
    for (const [measure, amount] of Object.entries({
      depth,
      bytes,
      text: bytes - fileBytesOf(message),
    })) {
      if (amount > (this.#extremes.get(measure)?.amount ?? 0)) {
        this.#extremes.set(measure, { amount, place, offset });
      }
    }
    return { ...position, node: position.node ?? id, id, role, offset };
  }

  #link(id: string, earlier: readonly string[], head?: Head): void {
    const before = earlier.flatMap((key) => this.#links.get(key) ?? []);
    // A substring would keep its whole record in memory.
    const key = this.#links.has(id) ? id : (JSON.parse(JSON.stringify(id)) as string);
    this.#links.set(
      key,
      this.#spool.add(JSON.stringify(head === undefined ? [before] : [before, head])),
    );
    if (this.#links.size > CONVERSATIONS_MAX) {
      throw new Refusal(
        `an import takes ${CONVERSATIONS_MAX} conversations at most. Split the files.`,
      );
    }
  }

  /** Joins the pieces of each copy. Links lead from the last piece to the first. */
  #copiesAt(newest: number): Head[] {
    const copies = new Map<number, Head>();
    const waiting = [newest];
    for (let offset = waiting.pop(); offset !== undefined; offset = waiting.pop()) {
      const text = this.#spool.read(offset);
      const [before, head] = JSON.parse(text) as Link;
      waiting.push(...before);
      if (head === undefined) continue;
      const slots = copies.get(head.copy)?.slots ?? [];
      for (const slot of head.slots.reverse()) slots.push(slot);
      if (slots.length > MESSAGES_MAX) {
        throw new Refusal(
          `${head.place}: a conversation takes ${MESSAGES_MAX} messages at most. Split it.`,
        );
      }
      const settings = head.settings && (parseExactly(text) as Link)[1]?.settings;
      copies.set(head.copy, { ...head, settings, slots });
    }
    for (const { slots } of copies.values()) slots.reverse();
    return [...copies.values()].reverse();
  }

  #branchesOf({ slots, arrangement, current, place }: Head): Generator<Branch, void> {
    const note = (text: string): void => this.note(place, text);
    const seen = new Map<string, Slot>();
    // Pages and dumps may overlap.
    const isNew = (slot: Slot): boolean => {
      if (slot.node === undefined || !isRows(arrangement)) return true;
      const other = seen.get(slot.node);
      seen.set(slot.node, slot);
      const isRepeat = other !== undefined && other.time === slot.time && this.#isSame(other, slot);
      if (isRepeat) note('rows that repeat an id with the same content are stored once');
      return !isRepeat;
    };
    return branchesOf(slots.filter(isNew), { ...this.#options, arrangement, current, note });
  }

  /** A log may have a conversation again after each turn. */
  #longer(id: string, a: Head, b: Head): Head {
    const [first = [], second = []] = [a, b].map((head) =>
      at(head.place, () => this.#branchesOf(head).next().value?.slots),
    );
    if (
      first
        .slice(0, second.length)
        .every((slot, index) => this.#isSame(slot, second[index] ?? slot))
    ) {
      return second.length > first.length ? b : a;
    }
    throw new Refusal(
      `${b.place}: the conversation ${quoted(id)} has other messages at ${a.place}. Give each its own "id".`,
    );
  }

  #withUniqueIds(slots: readonly Slot[], place: string): Slot[] {
    const ids = new Set<string>();
    return slots.map((slot) => {
      if (slot.id === undefined) return slot;
      const isUsable = !ids.has(slot.id) && isMessageId(slot.id);
      ids.add(slot.id);
      if (!isUsable) {
        this.note(place, 'message ids that are repeated or invalid are stored in the metadata');
      }
      return isUsable ? slot : { ...slot, id: undefined };
    });
  }

  #isSame(a: Slot, b: Slot): boolean {
    return (
      a.role === b.role &&
      JSON.stringify(this.#messageAt(a).parts) === JSON.stringify(this.#messageAt(b).parts)
    );
  }

  #messageAt({ offset }: Slot): ForeignMessage {
    if (offset === undefined) throw new Error('a slot without a message is in a branch');
    return parseExactly(this.#spool.read(offset)) as ForeignMessage;
  }
}
