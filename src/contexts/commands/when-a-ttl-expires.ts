/** A context with `ttl_seconds` expires that long after its last write. `expire` then purges it. */
import { writtenAt, type ContextConfig, type ContextHeader } from '../records/context-record.ts';
import { isDrafting } from '../records/draft-rows.ts';
import type { Reply } from '../records/outcome.ts';
import { erase } from './purge.ts';
import type { Transaction } from './transaction.ts';

/** An unfinished fork or restore expires this long after its last copied messages. */
const COPYING_MS_MAX = 3_600_000;

/** Time at which the context expires, in milliseconds since the epoch; infinite if it does not. */
export function expiresAt(header: ContextHeader, config: ContextConfig | null): number {
  const { status, updatedAt } = header;
  if (status === 'copying') return updatedAt + COPYING_MS_MAX;
  return status === 'purged' || config === null || config.ttlSeconds === 0
    ? Number.POSITIVE_INFINITY
    : writtenAt(header) + config.ttlSeconds * 1000;
}

export function expire(tx: Transaction): Reply {
  const { rows, context, header, writeMs } = tx;
  const isDue = header !== undefined && writeMs >= expiresAt(header, rows.config(context) ?? null);
  // An open draft counts as a write in progress, so it postpones the expiry.
  const purged = isDue && !isDrafting(rows, context, writeMs);
  if (purged) erase(tx, 'expiry');
  return { ok: true, type: 'expire', purged };
}
