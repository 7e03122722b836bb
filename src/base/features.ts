/**
 * The features that a node refuses until all nodes of its cluster read a command format.
 * docs/upgrade.md lists them. The state machine has its own names for the formats.
 */
import { ApiError } from './errors.ts';

interface Feature {
  /** Begins the error's message, before "a newer version". */
  readonly needs: string;
  readonly format: number;
  /** 400 for a field, so that clients can go on without it. 503 for a whole call. */
  readonly status: 400 | 503;
  /** The field of the request that asks for it. */
  readonly path?: string;
}

export const FEATURES = {
  savings: {
    needs: 'cache, mask and max_result_tokens need',
    format: 3,
    status: 400,
    path: 'policy.config',
  },
  costs: { needs: 'Costs need', format: 3, status: 400 },
  tenants: { needs: 'Tenants need', format: 4, status: 503 },
  backupRecords: { needs: 'Records of backups need', format: 5, status: 503 },
  undelete: { needs: 'Undelete needs', format: 5, status: 503 },
  erasureByFilter: { needs: 'Erasures by metadata or prefix need', format: 5, status: 503 },
  sumsOfCosts: { needs: 'Sums of costs need', format: 5, status: 503 },
  usageDetails: {
    needs: 'calibrate, refused, step, model, at and cache_write_tokens need',
    format: 5,
    status: 400,
  },
  usageCreate: { needs: 'create needs', format: 5, status: 400 },
  imported: { needs: 'imported needs', format: 5, status: 400, path: 'imported' },
  dialect: { needs: 'dialect needs', format: 5, status: 400, path: 'dialect' },
  restore: { needs: 'A restore into a running cluster needs', format: 6, status: 503 },
  gateway: { needs: 'The gateway needs', format: 6, status: 503 },
  usageBilling: {
    needs:
      'id, provider, usage, service_tier, cache_write_1h_tokens and a report without version need',
    format: 6,
    status: 400,
  },
  summaryPolicy: {
    needs: 'The policy summary needs',
    format: 6,
    status: 400,
    path: 'policy.strategy',
  },
  summaries: { needs: 'Summaries need', format: 6, status: 503 },
  patches: { needs: "A patch of a message's metadata needs", format: 6, status: 503 },
  applications: { needs: "An application's URL needs", format: 7, status: 503 },
  firstMessages: {
    needs: 'pin_first_messages needs',
    format: 7,
    status: 400,
    path: 'policy.config.pin_first_messages',
  },
  recallInWindow: {
    needs: 'recall_tokens needs',
    format: 7,
    status: 400,
    path: 'policy.config.recall_tokens',
  },
} as const satisfies Readonly<Record<string, Feature>>;

export type FeatureName = keyof typeof FEATURES;

/** `format`: the newest that all nodes read. Throws ApiError. */
export function requireFeature(name: FeatureName, format: number): void {
  if (format < FEATURES[name].format) throw missingFeature(name);
}

/** For a caller that cannot wait for the cluster's format: a node that has not joined knows none. */
export function requireKnownFeature(
  name: FeatureName,
  known: { hasFormat(format: number): boolean },
): void {
  if (known.hasFormat(FEATURES[name].format)) return;
  throw missingFeature(name, ' If this node has not joined its cluster yet, retry.');
}

export function missingFeature(name: FeatureName, more = ''): ApiError {
  const { needs, status, path }: Feature = FEATURES[name];
  const message = `${needs} a newer version on every node. Nothing was applied. Finish the upgrade first.${more}`;
  if (status === 503) return new ApiError('raft_unavailable', message, { outcome: 'not_applied' });
  return new ApiError('invalid_request', message, path === undefined ? {} : { path });
}
