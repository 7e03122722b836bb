/** Labels of a context: its tenant, application, owner and session, and its branches. */
import type { SeqRanges } from '../../src/base/seq-ranges.ts';
import {
  billedIn,
  labelledFields,
  ownershipOf,
  PERSON_LENGTH_MAX,
  plainId,
  storedId,
  tenantOf,
  type Labels,
} from '../../src/contexts/records/index.ts';
import type { ContextSlice } from '../backlog.ts';
import { fromExcluded } from '../parameters.ts';
import { storableText } from './storable-text.ts';

const CHANGING =
  'app, user_id, session_id, continues, incarnation, config_revision, version, branches';

/** Whether the message `m` is in a branch of the labels `l`. An erasure empties the role, and may not make a version. */
export const IS_BRANCH = `(l.branches @> m.seq AND m.role <> '')`;

/**
 * Part of the writer's statement, whose `touched` has the contexts that are not purged. The owner
 * changes without a revision. Labels are not rewritten for each version, so only `touched` tells
 * that no later state has been written.
 */
export const insertLabels = (labels: string): string => `
  INSERT INTO fastpaca_labels AS old (context_id, tenant, plain_id, ${CHANGING})
  SELECT context_id, tenant, plain_id, ${CHANGING}
  FROM json_populate_recordset(NULL::fastpaca_labels, ${labels}) AS l JOIN touched ON touched.id = l.context_id
  ON CONFLICT (context_id) DO UPDATE SET ${fromExcluded(CHANGING)}
  WHERE (excluded.incarnation, excluded.config_revision) > (old.incarnation, old.config_revision)
    OR excluded.branches IS NOT NULL
      AND (excluded.incarnation, excluded.config_revision, excluded.version) > (old.incarnation, old.config_revision, old.version)
    OR excluded.user_id IS DISTINCT FROM old.user_id
      AND (excluded.context_id, excluded.version, excluded.config_revision) IN (SELECT id, newest_version, newest_revision FROM touched)`;

/** A row of `fastpaca_labels`. */
export function labelRow({ context, state }: ContextSlice): object {
  const fields = labelledFields(state);
  // Outside a family, the field may be a client's own.
  const continues = fields.has('root_context') ? fields.get('continues') : undefined;
  return {
    context_id: context,
    tenant: storableText(tenantOf(context)),
    plain_id: plainId(context),
    app: storableText(fields.get('app')),
    user_id: storableText(userOf(state)),
    session_id: storableText(fields.get('session_id')),
    continues: storableText(continues && storedId(tenantOf(context), continues)),
    incarnation: state.restored?.incarnation ?? 0,
    config_revision: state.configRevision,
    version: state.version,
    branches: state.branches && multirangeOf(state.branches),
  };
}

/** As in the API's bill. An index entry of Postgres is bounded, and metadata is not. */
function userOf(labels: Labels): string | undefined {
  const user = billedIn(ownershipOf(labels));
  return user !== '' && user.length <= PERSON_LENGTH_MAX ? user : undefined;
}

function multirangeOf(seqs: SeqRanges): string {
  return `{${seqs.map((bound, i) => (i % 2 === 0 ? `[${bound}` : `${bound})`)).join(',')}}`;
}
