/**
 * Encodes the commands of jobs, which do not wait for the format as requests do
 * (src/cluster/format-gate.ts). No proposer chooses a format by the fields of its command: apply
 * also stores more in a newer one, such as the index by which the feed finds a change.
 */
import { COMMAND_FORMAT, encodeCommand, FACTS_FORMAT, type Command } from '../contexts/index.ts';
import type { Router } from './router.ts';

/** In the newest format that the cluster is known to use. No job runs below FACTS_FORMAT. */
export function encodeForCluster(router: Pick<Router, 'hasFormat'>, command: Command): Uint8Array {
  let format = COMMAND_FORMAT;
  while (format > FACTS_FORMAT && !router.hasFormat(format)) format--;
  return encodeCommand(command, format);
}
