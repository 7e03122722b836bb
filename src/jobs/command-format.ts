/** The format in which jobs encode their commands. */
import { COMMAND_FORMAT, FACTS_FORMAT } from '../contexts/index.ts';
import type { Router } from '../replication/index.ts';

/** That of the previous release, until every member has this one. */
export function commandFormat(router: Pick<Router, 'hasFormat'>): number {
  return router.hasFormat(COMMAND_FORMAT) ? COMMAND_FORMAT : FACTS_FORMAT;
}
