/** The state machine of the previous release, from the git history. */
import type * as Contexts from '../../../src/contexts/index.ts';
import type * as Replication from '../../../src/replication/machine.ts';
import { checkOutRelease, RELEASES } from '../../support/released.ts';

export const LAST_FORMAT = 12;
export const RELEASE = RELEASES[LAST_FORMAT];

const folder = checkOutRelease(['src', 'raft', 'archiver'], RELEASE);

export const released: typeof Contexts = await import(`${folder}/src/contexts/index.ts`);
export const { Machine: ReleasedMachine }: typeof Replication = await import(
  `${folder}/src/replication/machine.ts`
);
