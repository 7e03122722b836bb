/** Reports of model calls, as the commands of the state machine carry them. */
import { withResult, type CallResult, type Usage } from '../../../src/contexts/index.ts';

const COMPLETED: CallResult = {
  status: 'completed',
  isRefused: false,
  error: null,
  firstTokenMs: 12,
  durationMs: 34,
};

export const REFUSED: Partial<CallResult> = {
  status: 'failed',
  isRefused: true,
  error: { status: 429, code: 'rate_limit_exceeded' },
  firstTokenMs: -1,
};

interface Made {
  readonly id: string;
  readonly model?: string;
  readonly version?: number;
  readonly inputTokens?: number;
  readonly atMs?: number;
  readonly result?: Partial<CallResult>;
}

/** The report of a call that a node made. */
export function madeCall(made: Made): Usage {
  return withResult(plainCall(made), { ...COMPLETED, ...made.result });
}

export function plainCall(made: Made): Usage {
  const { id, model = 'gpt-4o', version = 0, inputTokens = 0, atMs } = made;
  const billing = { id, provider: '', tier: '', isNewest: false, isAside: false, passes: [] };
  const details = {
    calibrate: false,
    step: 0,
    model,
    cacheWriteTokens: 0,
    refused: false,
    ...(atMs !== undefined && { atMs }),
    billing,
  };
  const counts = { inputTokens, outputTokens: 0, cachedTokens: 0, toolTokens: 0 };
  return { version, ...counts, details };
}
