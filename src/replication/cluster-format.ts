/**
 * Encodes the commands of jobs, which do not wait for the format as requests do
 * (src/cluster/format-gate.ts). Every command uses the newest format, even if an older one has
 * all its fields: only then does apply store the index by which the feed finds a change.
 */
import {
  COMMAND_FORMAT,
  encodeCommand,
  SERVED_FORMAT_MIN,
  type Command,
} from '../contexts/index.ts';
import type { Router } from './router.ts';

/** In the newest format that the cluster is known to use. No job runs below SERVED_FORMAT_MIN. */
export function encodeForCluster(router: Pick<Router, 'hasFormat'>, command: Command): Uint8Array {
  let format = COMMAND_FORMAT;
  while (format > SERVED_FORMAT_MIN && !router.hasFormat(format)) format--;
  return encodeCommand(command, format);
}
