/** Counts the HMACs that this process computes. */
import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import { mock } from 'node:test';

export async function hmacsDuring(work: () => unknown): Promise<number> {
  const spy = mock.method(crypto, 'createHmac').mock;
  syncBuiltinESMExports();
  try {
    await work();
    return spy.callCount();
  } finally {
    spy.restore();
    syncBuiltinESMExports();
  }
}
