/**
 * Planted faults: one-line changes of the source, each with the short test that must catch it.
 * Every invariant of docs/ARCHITECTURE.md has at least one. run.ts runs them.
 */
import { readFileSync } from 'node:fs';

export interface Fault {
  readonly source: string;
  /** Text that occurs once in `source`, and its replacement. */
  readonly from: string;
  readonly to: string;
  /** The file of the test, and the test's whole name. */
  readonly file: string;
  readonly test: string;
}

export const FAULTS: Readonly<Record<string, Fault>> = {
  'no-sync': {
    source: 'src/storage/durable-writer.ts',
    from: 'sync: true',
    to: 'sync: false',
    file: 'test/storage/durable-writer.test.ts',
    test: 'every batch is written with a sync',
  },
  'vote-before-sync': {
    source: 'raft/host.ts',
    from: '!replica.holdUntilDurable(after)',
    to: 'true',
    file: 'test/raft/host-loop.test.ts',
    test: 'votes are sent only after they are durable',
  },
  'stale-load': {
    source: 'src/replication/machine.ts',
    from: 'this.loader.outdate(write.context);',
    to: '',
    file: 'test/replication/context-loader.test.ts',
    test: 'loads that race with writes and evictions change no answer and no row',
  },
  'truncate-committed': {
    source: 'raft/log.ts',
    from: "from > this.#commit, 'I10'",
    to: "true, 'I10'",
    file: 'test/raft/group.test.ts',
    test: 'stops on an append that would replace a committed entry (I10)',
  },
  'write-after-failure': {
    source: 'src/storage/durable-writer.ts',
    from: 'this.failed = error;',
    to: '',
    file: 'test/storage/durable-writer.test.ts',
    test: 'after a failed write, nothing is written or acknowledged',
  },
  'ignore-checksum': {
    source: 'src/storage/disk-format.ts',
    from: 'if (end < 0) return false;',
    to: 'if (end >= 0) return true;',
    file: 'test/storage/storage.test.ts',
    test: 'finds a flipped bit in a state row in every kind of read',
  },
  'admit-wiped-disk': {
    source: 'src/transport/peer-registry.ts',
    from: 'member !== storeId',
    to: 'false',
    file: 'test/transport/wiped-disk.test.ts',
    test: 'a wiped disk never votes: its new store is not the one of the member, and the old one is retired',
  },
  'admit-rolled-back-disk': {
    source: 'src/transport/fencing.ts',
    from: 'same.checkpoint >= known.checkpoint',
    to: 'true',
    file: 'test/transport/wiped-disk.test.ts',
    test: 'a past generation with a lower checkpoint than the known one is refused',
  },
  'found-alone': {
    source: 'src/cluster/founding.ts',
    from: 'names.length < clusterSize',
    to: 'false',
    file: 'test/cluster/founding.test.ts',
    test: 'a node that hears no other founds only a cluster of one',
  },
  'clock-in-apply': {
    source: 'src/contexts/commands/apply.ts',
    from: 'Math.max(validStamp(stampMs),',
    to: 'Math.max(Date.now(),',
    file: 'test/contexts/apply.test.ts',
    test: 'stamps never go back within a context',
  },
  'retry-lost-write': {
    source: 'src/replication/router.ts',
    from: "failure === 'link_down'",
    to: 'failure !== null',
    file: 'test/replication/router.test.ts',
    test: 'a write that may still commit is not sent again, and its outcome is unknown',
  },
  'deny-open-write': {
    source: 'src/replication/router.ts',
    from: 'setOpen(true);',
    to: '',
    file: 'test/replication/router.test.ts',
    test: 'at its deadline, a write is not_applied only if no attempt is open',
  },
  'promote-lagging-replica': {
    source: 'src/cluster/replica-mover.ts',
    from: '!isCaughtUp(status, id)',
    to: 'false',
    file: 'test/cluster/replica-mover.test.ts',
    test: 'a voter leaves only in one joint change with a successor that has caught up',
  },
  'drop-question': {
    source: 'src/contexts/window/floor.ts',
    from: 'floor.question = place;',
    to: ';',
    file: 'test/contexts/floor.test.ts',
    test: 'text of the user beside results does not replace the task',
  },
  'drop-step': {
    source: 'src/contexts/window/unit-set.ts',
    from: 'isPrompt || isStep ||',
    to: 'isPrompt ||',
    file: 'test/contexts/floor.test.ts',
    test: 'parallel calls in separate messages are one step',
  },
  'keep-earlier-task': {
    source: 'src/contexts/window/tasks.ts',
    from: 'return earlier;',
    to: 'return [];',
    file: 'test/gateway/apps/cut-request.test.ts',
    test: 'no generated choice has a task without all later ones, whatever the window has',
  },
  'new-rules-in-old-format': {
    source: 'src/contexts/commands/apply.ts',
    from: 'format >= FLOOR_FORMAT &&',
    to: '',
    file: 'test/contexts/refill.test.ts',
    test: 'brings back the task after a rewind to a window from before the upgrade',
  },
  'serve-old-format': {
    source: 'src/cluster/format-gate.ts',
    from: 'hasFormat(SERVED_FORMAT_MIN)',
    to: 'hasFormat(1)',
    file: 'test/cluster/format-gate.test.ts',
    test: 'a format before the previous release is refused at once, until it is raised',
  },
  'ignore-proof': {
    source: 'archiver/positions/store.ts',
    from: '?.rowCount === 1',
    to: '!== undefined',
    file: 'test/archiver/proofs.test.ts',
    test: 'a transaction writes only after its proof has held',
  },
  'disown-next-position': {
    source: 'archiver/positions/record.ts',
    from: 'step <= lastStep',
    to: 'step < lastStep',
    file: 'test/archiver/positions.test.ts',
    test: 'no crash alone raises an alarm',
  },
  'copy-writes-at-once': {
    source: 'archiver/positions/watch.ts',
    from: '!isSamePosition(confirmed, this.#atStart?.position ?? null)',
    to: 'true',
    file: 'test/archiver/positions.test.ts',
    test: 'a copy of the volumes is fenced, even if it starts at once',
  },
  'skip-grace': {
    source: 'archiver/positions/group-writer.ts',
    from: 'at < watch.settledBefore',
    to: 'true',
    file: 'test/archiver/proofs.test.ts',
    test: 'a write is settled only once its leader has seen it in Postgres after the grace',
  },
  'erase-without-archive': {
    source: 'src/jobs/archive-control.ts',
    from: '!(await this.isInUse())',
    to: 'true',
    file: 'test/jobs/archive-control.test.ts',
    test: 'an erasure is complete only if the archive has erased, or the cluster has none',
  },
  'forget-lost-erasures': {
    source: 'archiver/positions/writers.ts',
    from: 'erasures.push(entry.erasures);',
    to: '',
    file: 'test/archiver/positions.test.ts',
    test: 'no rollback within the grace loses or revives anything, or needs an operator',
  },
  'incomplete-image': {
    source: 'archiver/images/writer.ts',
    from: 'completed.has(context)',
    to: 'true',
    file: 'test/archiver/image-writer.test.ts',
    test: 'an image counts only if Postgres has completed it',
  },
  'cool-unarchived': {
    source: 'src/contexts/records/archive/cold.ts',
    from: "rows.get('unarchived', context, '') !== undefined",
    to: 'false',
    file: 'test/contexts/cooling.test.ts',
    test: 'a context stays hot until the archive has its newest message and settings',
  },
  'ignore-incarnation': {
    source: 'src/contexts/commands/apply.ts',
    from: 'command.incarnation !== undefined',
    to: 'false',
    file: 'test/contexts/lives.test.ts',
    test: 'the steps of an erasure and of a purge change no later life',
  },
  'reuse-version': {
    source: 'src/contexts/commands/skip-versions.ts',
    from: 'usedVersion + 1',
    to: 'usedVersion',
    file: 'test/contexts/lives.test.ts',
    test: 'a restored context has its saved version, and then none that the id has had',
  },
  'store-refused-files': {
    source: 'src/service/contexts.ts',
    from: "reply.ok || reply.code !== 'attachment_missing'",
    to: 'reply.ok',
    file: 'test/service/late-writes.test.ts',
    test: 'a refused write stores none of its files',
  },
  'log-erased-content': {
    source: 'src/replication/screen.ts',
    from: 'header.erasedVersion > 0',
    to: 'false',
    file: 'test/service/late-writes.test.ts',
    test: 'after an erasure, repeated and refused writes get their answers without an entry',
  },
  'first-speaker-keeps-room': {
    source: 'src/contexts/commands/people.ts',
    from: "others.length > 0 && ownership.basis !== 'named'",
    to: 'false',
    file: 'test/contexts/people.test.ts',
    test: 'a second speaker makes a context shared',
  },
  'ignore-fence': {
    source: 'src/contexts/commands/apply.ts',
    from: 'isFenced(stored, command, { round: 2 })',
    to: 'false',
    file: 'test/contexts/people.test.ts',
    test: 'a write that began before the erasure of its person is refused',
  },
  'answer-without-record': {
    source: 'src/contexts/commands/calls.ts',
    from: 'if (report !== null)',
    to: 'if (false)',
    file: 'test/models/calls/commands.test.ts',
    test: 'two commands create the context and store question, answer and record, and leave no draft',
  },
  'accept-late-answer': {
    source: 'src/contexts/commands/calls.ts',
    from: 'return refuseEnded(draft);',
    to: ';',
    file: 'test/models/calls/commands.test.ts',
    test: 'a late end learns whether its call was lost, and is refused with chunks',
  },
  'ignore-tenant': {
    source: 'src/http/hooks/callers.ts',
    from: 'storedId(grant.tenant, id)',
    to: 'id',
    file: 'test/access/tenant-ids.test.ts',
    test: 'a request names only contexts of its tenant',
  },
  'open-door': {
    source: 'src/http/door.ts',
    from: 'this.#weightLeft -= call.weight;',
    to: '',
    file: 'test/http/overload/peak.test.ts',
    test: 'a peak is served in short turns and with few retries, and ends with its load',
  },
  'never-shed': {
    source: 'src/http/door.ts',
    from: 'lane.refuseLate(now);',
    to: 'void lane;',
    file: 'test/http/overload/peak.test.ts',
    test: 'a peak is served in short turns and with few retries, and ends with its load',
  },
  'endless-slice': {
    source: 'src/base/time-slices.ts',
    from: 'return this.#loop.now() >= this.#end;',
    to: 'return false;',
    file: 'test/http/overload/peak.test.ts',
    test: 'a peak is served in short turns and with few retries, and ends with its load',
  },
  'free-repeats': {
    source: 'sdk/src/client/patience.ts',
    from: 'add(-FORGIVEN_PER_ANSWER)',
    to: 'add(-SILENCES_MAX)',
    file: 'test/sdk/vectors/load.test.ts',
    test: 'a slow leader beside fast ones gets few repeats',
  },
  'free-retries': {
    source: 'sdk/src/client/limits.ts',
    from: 'this.#tokens--;',
    to: '',
    file: 'test/http/overload/peak.test.ts',
    test: 'a stalled leader gets few retries, and its recovery ends the outage',
  },
  'keep-public-key': {
    source: 'src/transport/channel.ts',
    from: 'this.#isFounded = true;',
    to: '',
    file: 'test/transport/channel.test.ts',
    test: 'without a secret anyone may found; afterwards the minted key is demanded, beside a secret that is set later',
  },
  'keep-old-sums': {
    source: 'src/catalog/indexes/index-batch.ts',
    from: 'addRuns(before, -1);',
    to: ';',
    file: 'test/catalog/index-batch.test.ts',
    test: 'the sums count each call once, and lose those of a removed context',
  },
  'unreported-purge': {
    source: 'src/contexts/commands/change-index.ts',
    from: 'isVisible(header) || isVisible(stored.header(command.context))',
    to: 'isVisible(header)',
    file: 'test/catalog/changes/kinds.test.ts',
    test: 'every change in the life of a context is reported',
  },
  'renew-for-milliseconds': {
    source: 'src/jobs/expiry.ts',
    from: 'ttlSeconds * 1000',
    to: 'ttlSeconds',
    file: 'test/jobs/expiry.test.ts',
    test: 'a renewed draft lasts for its whole ttl from the renewal, and no longer',
  },
};

export function occurrences({ source, from }: Fault): number {
  return readFileSync(new URL(`../../${source}`, import.meta.url), 'utf8').split(from).length - 1;
}
