/** Labels of a context: its tenant, and the metadata that bills and listings know it by. */
import { indexedFields, plainId, tenantOf } from '../../src/contexts/records/index.ts';
import type { ContextSlice } from '../backlog.ts';
import { fromExcluded, storableText } from '../parameters.ts';

const CHANGING = 'app, user_id, session_id, incarnation, config_revision';

/** Part of the writer's statement, whose `touched` has the contexts that are not purged. */
export const insertLabels = (labels: string): string => `
  INSERT INTO fastpaca_labels AS old (context_id, tenant, plain_id, ${CHANGING})
  SELECT context_id, tenant, plain_id, ${CHANGING}
  FROM json_populate_recordset(NULL::fastpaca_labels, ${labels}) AS l JOIN touched ON touched.id = l.context_id
  ON CONFLICT (context_id) DO UPDATE SET ${fromExcluded(CHANGING)}
  WHERE (excluded.incarnation, excluded.config_revision) > (old.incarnation, old.config_revision)`;

/** A row of `fastpaca_labels`. */
export function labelRow({ context, state }: ContextSlice): object {
  const fields = indexedFields(state.metadataText);
  return {
    context_id: context,
    tenant: storableText(tenantOf(context)),
    plain_id: plainId(context),
    app: storableText(fields.get('app')),
    user_id: storableText(fields.get('user_id')),
    session_id: storableText(fields.get('session_id')),
    incarnation: state.restored?.incarnation ?? 0,
    config_revision: state.configRevision,
  };
}
