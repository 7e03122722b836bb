/** Contract between the runner and an application, which is a process that uses one store. */
import type { Turn } from '../live/turn.ts';

export interface Application {
  /** Printed after the subject's guarantee. */
  readonly note?: string;
  /** Creates a conversation of `length` messages. */
  fill(id: string, length: number, worker: number): Promise<unknown>;
  afterFill?(): Promise<unknown>;
  /** One turn or one call. Resolves to the number of messages that it has parsed. */
  perform(id: string, worker: number): Promise<number>;
}

/** Stores the question, reads the window, streams the answer to its readers and stores it. */
export type LiveApplication = (turn: Turn) => Promise<unknown>;

export interface Connection {
  readonly urls: readonly string[];
  /** Most operations at a time. */
  readonly workers: number;
  /** Checkout whose client is used. */
  readonly root: string;
  readonly messageBytes: number;
}

/** Commands are JSON lines on standard input. A plan lists the conversations of one worker. */
export interface Commands {
  readonly open: Connection;
  readonly fill: { readonly plans: readonly (readonly string[])[]; readonly length: number };
  readonly load: { readonly plans: readonly (readonly string[])[]; readonly seconds: number };
  /** Live answers, each in a new conversation whose id starts with `prefix`. */
  readonly answer: { readonly prefix: string; readonly answers: number; readonly tokens: number };
  readonly startPlain: { readonly prefix: string };
  readonly stopPlain: object;
}

/** Replies are JSON lines on descriptor 3, because packages print to standard output. */
export interface Replies {
  readonly open: { readonly note?: string | undefined };
  readonly fill: object;
  readonly load: Outcome;
  readonly answer: Outcome;
  readonly startPlain: object;
  readonly stopPlain: PlainResult;
}

type Waits = Readonly<Record<'p50' | 'p99', number>>;

export interface Outcome {
  /** Until the last operation ended. */
  readonly seconds: number;
  /** Of the application, with all its threads. */
  readonly cpuSeconds: number;
  /** Operations that succeeded; for live answers, tokens that were read. */
  readonly count: number;
  /** Milliseconds of an operation, or from a token to its reader. */
  readonly latency: Waits | null;
  /** Milliseconds from a token to the page that asked, if the application has one. */
  readonly page?: Waits | null;
  readonly messagesRead?: number;
  /** One error for each operation or turn that failed. */
  readonly errors: readonly string[];
}

/** p99 of plain calls, in milliseconds. */
export type PlainResult = Readonly<Record<'append' | 'window', number | null>>;
