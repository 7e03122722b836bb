/** Lagging nodes and slow disks in sentences, for the command line and the console. */
import type { components } from '../../../sdk/src/client/api.ts';

type ClusterNode = components['schemas']['Cluster']['nodes'][number];
type Cause = NonNullable<ClusterNode['lag']>['cause'];

export interface LagFinding {
  readonly cause: Cause;
  readonly text: string;
  readonly remedy: string;
}

const LIST = new Intl.ListFormat('en');

const WORDS: Readonly<Record<Cause, { readonly reason: string; readonly remedy: string }>> = {
  disk: {
    reason: 'because its disk is slow',
    remedy: 'Look for other users of the disk, spent burst credits and failing hardware.',
  },
  cpu: {
    reason: 'because of a busy processor, not because of its disk',
    remedy: 'Look for CPU limits, other processes, and clients that use only this node.',
  },
  link: {
    reason: 'because of a slow or missing link, not because of its disk',
    remedy: 'Check the network, unless the node is meant to be distant.',
  },
};

/** A finding for each lagging node, and one for all slow disks that cause no lag. */
export function lagProblems(nodes: readonly ClusterNode[]): LagFinding[] {
  const problems: LagFinding[] = [];
  const slowDisks: string[] = [];
  for (const { id, lag, disk } of nodes) {
    const cause = lag?.state === 'lagging' ? lag.cause : null;
    if (cause !== null) {
      const { reason, remedy } = WORDS[cause];
      problems.push({ cause, text: `${id} lags ${reason}.`, remedy });
    }
    if (disk?.state === 'slow' && cause !== 'disk') slowDisks.push(id);
  }
  if (slowDisks.length > 0) {
    const names = LIST.format(slowDisks);
    const text =
      slowDisks.length === 1 ? `The disk of ${names} is slow.` : `The disks of ${names} are slow.`;
    problems.push({ cause: 'disk', text, remedy: WORDS.disk.remedy });
  }
  return problems;
}

/** Explains why a sound node leads no groups yet. */
export function recoveries(nodes: readonly ClusterNode[]): Omit<LagFinding, 'cause'>[] {
  return nodes
    .filter(({ lag }) => lag?.state === 'recovering')
    .map(({ id }) => ({
      text: `${id} no longer lags.`,
      remedy: 'Its leaders return after a quiet time of up to 10 minutes.',
    }));
}

export function isLagging({ lag }: ClusterNode): boolean {
  return lag?.state === 'lagging';
}

/** The node's state for a table, such as `active, lagging`. */
export function stateText({ state, lag }: ClusterNode): string {
  return lag ? `${state}, ${lag.state}` : state;
}
