/** Whether the texts of a context may go to the embedding model, and whose bill has the call. */
import type { Apps } from '../../config/apps.ts';
import { tenantOf } from '../../contexts/index.ts';
import type { AppLabels } from '../../queries/index.ts';
import { appNameIn, labelledApp } from '../../service/index.ts';
import type { Ledger } from '../ledger-record.ts';

/** Null if its application has its own upstream, by this node's file or at its last call. */
export function ledgerOf(id: string, labels: AppLabels, apps: Pick<Apps, 'of'>): Ledger | null {
  const app = labelledApp(labels);
  if (labels.app?.follows.includes('upstream') === true) return null;
  if ([app, appNameIn(labels)].some((name) => apps.of(name).upstream !== undefined)) return null;
  return { tenant: tenantOf(id), app };
}
