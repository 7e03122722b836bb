/** Contract between the runner and an application, which is a process that uses one store. */

export interface Application {
  /** Printed after the subject's guarantee. */
  readonly note?: string;
  /** Creates a conversation of `length` messages. */
  fill(id: string, length: number, worker: number): Promise<unknown>;
  afterFill?(): Promise<unknown>;
  /** One turn or one append. Resolves to the number of messages read. */
  perform(id: string, worker: number): Promise<number>;
}

export interface Connection {
  readonly urls: readonly string[];
  /** Most operations at a time. */
  readonly workers: number;
  /** Checkout whose JavaScript client is used. */
  readonly root: string;
  readonly messageBytes: number;
}

export type Program =
  | 'turns'
  | 'appends'
  | 'unrouted'
  | 'etcd'
  | 'postgres'
  | 'redis'
  | 'mastra'
  | 'langgraph';

/** Commands are JSON lines on standard input. A plan lists the conversations of one worker. */
export interface Commands {
  readonly open: Connection;
  readonly fill: { readonly plans: readonly (readonly string[])[]; readonly length: number };
  /** Each worker repeats its plan in a closed loop. */
  readonly load: { readonly plans: readonly (readonly string[])[]; readonly seconds: number };
}

/** Replies are JSON lines on descriptor 3, because packages print to standard output. */
export interface Replies {
  readonly open: { readonly note: string };
  readonly fill: null;
  readonly load: {
    /** Until the last operation ended. */
    readonly seconds: number;
    /** Milliseconds of each successful operation. */
    readonly latencies: readonly number[];
    readonly messagesRead: number;
    /** Of this process alone, with all its threads. */
    readonly cpuSeconds: number;
    readonly errorKinds: Readonly<Record<string, number>>;
  };
}
