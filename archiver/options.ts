/** Settings of the archive, and the node's backlog, metrics and log that it uses. */
import type { Backlog } from './backlog.ts';
import type { DatabaseConfig } from './connections/database-url.ts';

type Gauges<Name extends string> = Record<Name, { set(value: number): void }>;
type Counters<Name extends string> = Record<Name, { inc(count: number): void }>;
type ContextGauges<Name extends string> = Record<Name, { reset(): void; set(labels: { tenant: string; context_id: string }, value: number): void }>;

export interface ArchiveOptions {
  readonly config: DatabaseConfig & {
    /** Connections of all purposes together, at least 2. */
    readonly poolSize: number;
    readonly flushIntervalMs: number;
    /** The nodes keep their copy this long after Postgres has committed it. */
    readonly graceMs: number;
    /** Messages in one statement at most. */
    readonly batchSize: number;
    readonly migrateOnBoot: boolean;
  };
  readonly backlog: Pick<Backlog, 'pending' | 'read' | 'ack' | 'trim' | 'stateOf' | 'allCalls' | 'fillShare'>;
  readonly metrics: Gauges<'pendingRows' | 'pendingContexts'> &
    Counters<'attempted' | 'inserted' | 'bytesAttempted' | 'bytesInserted' | 'jsonRefused' | 'rollbacks'> &
    ContextGauges<'lag' | 'tailSize' | 'llmTokenCount'> & { readonly flushDuration: { observe(milliseconds: number): void } };
  readonly log: Record<'info' | 'warn' | 'error', (fields: Readonly<{ type: string } & Record<string, unknown>>, message: string) => void>;
  /** In [0, 1): spreads retries. */
  readonly random: () => number;
}
