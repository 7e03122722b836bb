/** Contract between the runner of `live` and its applications, each of which is a process. */
import type { Turn } from './turn.ts';

export type Program = 'client' | 'redis' | 'answer' | 'resumable-stream';
export type PythonProgram = 'python' | 'python-redis';

/** Stores the question, reads the window, streams the answer to its readers and stores it. */
export type Application = (turn: Turn) => Promise<unknown>;

export interface Connection {
  readonly urls: readonly string[];
  /** Checkout whose client is used. */
  readonly root: string;
}

export interface Load {
  /** Starts the id of each conversation. */
  readonly prefix: string;
  readonly answers: number;
  readonly tokens: number;
}

export interface Waits {
  readonly p50: number;
  readonly p99: number;
}

export interface LoadResult {
  readonly seconds: number;
  /** Of the application, with all its threads. */
  readonly cpuSeconds: number;
  /** Milliseconds from a token to its reader. */
  readonly reader: Waits | null;
  /** The same for the page that asked, if the application has one. */
  readonly page: Waits | null;
  /** One error for each turn that failed. */
  readonly errors: readonly string[];
}

/** p99 of plain calls, in milliseconds. */
export interface PlainResult {
  readonly append: number | null;
  readonly window: number | null;
}

export interface Commands {
  readonly open: Connection;
  readonly load: Load;
  readonly startPlain: Connection & Pick<Load, 'prefix'>;
  readonly stopPlain: object;
}

export interface Replies {
  readonly open: null;
  readonly load: LoadResult;
  readonly startPlain: null;
  readonly stopPlain: PlainResult;
}
