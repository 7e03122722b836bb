/**
 * Erases a family: the first context of a gateway's chat, and those that name it in `root_context`.
 * A purged member keeps the id of its root, so a repeated call finds the same family.
 */
import { nullOn } from '../base/errors.ts';
import { invalid } from '../base/validation.ts';
import { metadataTerm, plainId, ROOT_FIELD, storedId, tenantOf } from '../contexts/index.ts';
import type { BulkEraser } from './bulk-eraser.ts';

interface FamilyParts {
  readonly purge: (id: string) => Promise<{ complete: boolean; root?: string }>;
  readonly eraser: Pick<BulkEraser, 'erase'>;
  /** Whether the caller may erase the context with this id, which has no tenant in it. */
  readonly covers: (id: string) => boolean;
}

/** `uncovered`: what is left of the family is beyond the caller's contexts. */
type FamilyState = 'purging' | 'complete' | 'uncovered';

/** `member` is a stored id that the caller may erase. Throws ApiError, also context_not_found. */
export async function eraseFamily(member: string, parts: FamilyParts): Promise<FamilyState> {
  const { purge, eraser, covers } = parts;
  const tenant = tenantOf(member);
  const named = await purge(member);
  const { root = plainId(member) } = named;
  const isRootCovered = covers(root);
  const needsPurge = root !== plainId(member) && isRootCovered;
  // Before the others, so that nothing is derived from it meanwhile. Its id may be forgotten.
  const first = needsPurge
    ? await purge(storedId(tenant, root)).catch(nullOn('context_not_found'))
    : null;

  const spared = new Set<string>();
  const spares = (id: string): boolean => {
    if (!covers(plainId(id))) spared.add(id);
    return spared.has(id);
  };
  const filter = { prefix: storedId(tenant, ''), terms: [storedId(tenant, termOf(root))] };
  const isInterim = !named.complete || first?.complete === false || !isRootCovered;
  const others = await eraser.erase(tenant, filter, { spares, isInterim });
  if (others.contexts > spared.size) return 'purging';
  if (others.contexts > 0 || !isRootCovered) return 'uncovered';
  return !isInterim && others.complete ? 'complete' : 'purging';
}

function termOf(root: string): string {
  const term = metadataTerm(ROOT_FIELD, root);
  if (term !== null) return term;
  throw invalid(
    'family',
    'This context is being erased, but the id of its root is too long to find the rest of the family. Purge each member by its id.',
  );
}
