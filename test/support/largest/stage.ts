/** A conversation on which a case builds its state, and then sends the command that is measured. */
import assert from 'node:assert/strict';
import { groupOf } from '../../../src/base/context-id.ts';
import { COMMAND_FORMAT, encodeCommand, setStamp } from '../../../src/contexts/index.ts';
import type { Command, ContextHeader, Reply, Rows } from '../../../src/contexts/index.ts';

export const CONTEXT = 'c';
export const GROUP = groupOf(CONTEXT);
export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;

/** The state of one group. The benchmark and the test each have their own. */
export interface Store {
  readonly rows: Rows;
  apply(data: Uint8Array): Reply;
  /** As `apply`, with empty caches. It measures `encode` too, which may read rows. */
  measure(encode: () => Uint8Array): Promise<Reply>;
}

export interface Size {
  /** Messages of the conversation, a multiple of 4. */
  readonly length: number;
  /** Share of each limit that the commands use; 1 is the largest allowed. */
  readonly share: number;
}

export interface Conversation {
  readonly name: string;
  build(stage: Stage): void;
}

export interface Case {
  readonly conversation: Conversation;
  readonly name: string;
  /** Calls `Stage.measure` once, and asserts that the command did its work. */
  play(stage: Stage): Promise<void>;
  /** The command may read more rows of a longer conversation. */
  readonly followsLength?: true;
}

export function on(conversation: Conversation, name: string, play: Case['play']): Case {
  return { conversation, name, play };
}

/** Marks a command that changes or copies the whole conversation or window. */
export function changingAll(one: Case): Case {
  return { ...one, followsLength: true };
}

/** Marks a command that searches back, up to a fixed bound that only the benchmark reaches. */
export function searching(one: Case): Case {
  return { ...one, followsLength: true };
}

type WithoutContext<C> = C extends Command ? Omit<C, 'context'> & { context?: string } : never;
/** A command; by default, for CONTEXT. */
export type Fields = WithoutContext<Command>;

export class Stage {
  readonly length: number;
  readonly rows: Rows;
  /** The stamp of the next command. */
  nowMs: number;
  /** The types of the commands that were measured. */
  readonly measured: Command['type'][] = [];
  readonly #store: Store;
  readonly #share: number;

  constructor(store: Store, { length, share }: Size) {
    this.#store = store;
    this.#share = share;
    this.length = length;
    this.rows = store.rows;
    this.nowMs = (store.rows.header(CONTEXT)?.updatedAt ?? 1_750_000_000_000) + 1000;
  }

  get header(): ContextHeader {
    return this.headerOf(CONTEXT);
  }

  headerOf(context: string): ContextHeader {
    return this.rows.header(context) ?? assert.fail(`there is no context ${context}`);
  }

  /** The part of a limit that this size uses. */
  most(limit: number): number {
    return Math.ceil(limit * this.#share);
  }

  /** Applies a command that builds the state. */
  run(fields: Fields): Reply {
    return accepted(this.#store.apply(this.#encode(fields)));
  }

  /** Applies the command of the case. Pass a function if a node must read rows to make it. */
  async measure(command: Fields | (() => Fields), expected: object = {}): Promise<void> {
    let type: Command['type'] | undefined;
    const encode = (fields: Fields): Uint8Array => {
      type = fields.type;
      return this.#encode(fields);
    };
    const data = typeof command === 'function' ? command : encode(command);
    const reply = await this.#store.measure(() =>
      typeof data === 'function' ? encode(data()) : data,
    );
    this.measured.push(type ?? assert.fail('the store did not encode the command'));
    assert.partialDeepStrictEqual(accepted(reply), expected);
  }

  #encode(fields: Fields): Uint8Array {
    const data = encodeCommand({ context: CONTEXT, ...fields }, COMMAND_FORMAT);
    setStamp(data, this.nowMs++);
    return data;
  }
}

function accepted(reply: Reply): Reply {
  assert.ok(reply.ok, `the command was refused: ${JSON.stringify(reply).slice(0, 200)}`);
  return reply;
}

export function times<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

/** Further ids in the group of CONTEXT. */
export function neighbours(count: number): string[] {
  const ids: string[] = [];
  for (let n = 0; ids.length < count; n++) if (groupOf(`c${n}`) === GROUP) ids.push(`c${n}`);
  return ids;
}
