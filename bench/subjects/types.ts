/** A subject: a server that accepts appends over HTTP. */
import type { ContextSet, Endpoint } from '../load/job.ts';

export interface SubjectOptions {
  /** Nodes of the product; the yardsticks have the number that their promise takes. */
  readonly nodes: number;
  /** Environment of the product's nodes beyond the defaults. */
  readonly env: Readonly<Record<string, string>>;
  /** An empty directory, removed afterwards. */
  readonly directory: string;
  /** Directory for the CPU profiles of the nodes, or null. */
  readonly profileDirectory: string | null;
}

/** Which node a request goes to: any, the leader of its context's group, or one that only follows. */
export type Route = 'spread' | 'leader' | 'follower';

export interface RunningSubject {
  readonly version: string;
  readonly urls: readonly string[];
  /** Its processes as they are now. */
  pids(): readonly number[];
  readonly metricsUrls: readonly string[];
  /** Endpoints for a set of contexts; null where it cannot route that way. */
  endpoints(contexts: ContextSet, route: Route): Promise<readonly Endpoint[] | null>;
  /** Stops by `signal` and starts again over the same data; milliseconds until it is ready. null where it cannot. */
  readonly restart: ((signal: NodeJS.Signals) => Promise<number>) | null;
  stop(): Promise<void>;
}

export interface Subject {
  readonly name: string;
  /** The whole API, or etcd's puts. */
  readonly speaks: 'everything' | 'puts';
  /** null where its programs are not installed. */
  start(options: SubjectOptions): Promise<RunningSubject | null>;
}

export type RunningServers = Omit<RunningSubject, 'endpoints' | 'restart'>;

/** Servers that an application uses through their own protocol. */
export interface Servers {
  readonly name: string;
  /** null where its programs are not installed. */
  start(options: SubjectOptions): Promise<RunningServers | null>;
}

export function endpointOf(url: string, contexts: readonly number[] | null = null): Endpoint {
  const { hostname, port } = new URL(url);
  return { host: hostname, port: Number(port || 80), contexts };
}
