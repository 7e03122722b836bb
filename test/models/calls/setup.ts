/** A call of a model over a store that notes its writes, and refuses those that a test names. */
import type { TestContext } from 'node:test';
import { CallMeter } from '../../../src/models/call-meter.ts';
import { OpenCall, type CallParts } from '../../../src/models/open-call.ts';
import { Upstream } from '../../../src/models/upstream.ts';
import type { AtomicCalls, Ending } from '../../../src/service/index.ts';
import type { CountedCall } from '../../../src/telemetry/metrics.ts';

/** Only reads usages, and is never called. */
const upstream = new Upstream({ url: 'http://127.0.0.1/v1', key: '', timeoutMs: 1000 });

export const PLAN = { request: 'r', rights: [], create: null, model: 'of-context', turn: null };

export async function prepareCall(t: TestContext, { isAside = false } = {}) {
  const noted = { ends: [] as Ending[], counted: [] as CountedCall[], warnings: [] as string[] };
  const listeners = new Set<() => void>();
  /** Each refuses one write. */
  const refusals: Error[] = [];
  const refuse = (): void => {
    if (refusals.length > 0) throw refusals.shift();
  };
  const writes: Pick<AtomicCalls, 'begin' | 'write' | 'end'> = {
    async begin() {
      refuse();
      return {
        kind: 'begun',
        version: 1,
        lastSeq: 1,
        countedTokens: 0,
        usedTokens: 0,
        isWindowWhole: true,
      };
    },
    async write() {
      refuse();
      return false;
    },
    async end(ending) {
      noted.ends.push(ending);
      refuse();
      return { wasLost: false };
    },
  };
  const listen = (_: string, listener: () => void) => {
    listeners.add(listener);
    return () => listeners.delete(listener);
  };
  const parts = {
    upstream,
    store: { atomicCalls: async () => writes, draftBytesMax: 100, attention: { listen } },
    unbilled: { add: () => noted.warnings.push('queued') },
    metrics: { modelCalled: (call: CountedCall) => noted.counted.push(call) },
    logger: { warn: ({ type }: { type: string }) => noted.warnings.push(type) },
  } as unknown as CallParts;
  const meter = new CallMeter(parts, { prefix: 'call-', model: 'asked', isAside });
  const abort = new AbortController();
  const open = await OpenCall.prepare(parts, {
    context: 'c',
    client: () => 'program',
    meter,
    abort,
  });
  t.after(() => open.release());
  const attend = () => listeners.forEach((listener) => listener());
  return { ...noted, open, meter, abort, refusals, listeners, attend };
}
