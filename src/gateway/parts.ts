/** The parts that all calls of the gateway share. */
import { ApiError } from '../base/errors.ts';
import type { Pacer } from './pacer.ts';
import type { LruCache } from '../base/lru-cache.ts';
import type { CallParts, SummaryJob, Upstream } from '../models/index.ts';
import type { Reads } from '../reads/index.ts';
import type { Metrics } from '../telemetry/metrics.ts';
import type { Call, ModelCall } from './call.ts';
import type { Recipe } from './end/receipt.ts';
import type { Checkpoint } from './find/fingerprints.ts';
import type { OmissionMemory } from './omit/remembered-refusals.ts';
import type { Sender } from './send/sender.ts';

export interface GatewayParts extends CallParts {
  readonly upstream: Upstream;
  readonly metrics: Pick<Metrics, 'modelCalled'> & { readonly callsUnstored: { inc(): void } };
  /**
   * Registers work that continues after the response, so that shutdown waits for it. The promise
   * must not reject.
   */
  readonly later: (work: Promise<unknown>) => void;
  /** Reads windows that use recall by meaning. Absent if no embedding model is configured. */
  readonly windows?: Reads | undefined;
  /** Writes the summaries of histories that differ from their logs. */
  readonly summaries?: Pick<SummaryJob, 'offer'> | undefined;
  readonly sender: Sender;
  readonly pacer: Pacer;
  readonly omissions: OmissionMemory;
  readonly checkpoints: LruCache<Checkpoint>;
  /** Cache of paused turns, keyed by their resume tokens (prompts/paused-turns.ts). */
  readonly pauses: LruCache<{ readonly recipe: Recipe; readonly context: string }>;
  /**
   * Whether the store may refuse writes now: a disk is nearly full, or a group may lack a quorum.
   */
  readonly mayRefuseWrites: () => boolean;
}

export interface RunningCall {
  readonly parts: GatewayParts;
  readonly call: ModelCall;
  readonly abort: AbortController;
}

export function programLeft(): ApiError {
  return new ApiError('invalid_request', 'The client left before the end of its answer.');
}

/** Throws ApiError if the call has been ended, or its program has left. */
export async function assertWaiting(call: Call, signal: AbortSignal): Promise<void> {
  if (await call.hasLeft()) throw programLeft();
  signal.throwIfAborted();
}
