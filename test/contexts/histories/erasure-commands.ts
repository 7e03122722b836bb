/** Random commands that erase messages, people and contexts, and the steps that follow them. */
import { minus, seqsOf } from '../../../src/base/seq-ranges.ts';
import type { CommandOf, StoredRow } from '../../../src/contexts/index.ts';
import { released } from './release.ts';
import { mostly, NO_BYTES, since, type Maker, type Scene } from './scene.ts';

type Offer = CommandOf<'erase_rows'>['rows'][number];

/** Mostly all rows that one step can have, else a part of them or too many. */
function stepOf<T>(scene: Scene, rows: readonly T[]): T[] {
  const [first] = rows;
  const max = released.PURGE_STEP_ROWS_MAX;
  if (first !== undefined && scene.dice.chance(0.01)) return Array(max + 1).fill(first);
  return rows.slice(0, scene.dice.chance(0.8) ? max : scene.dice.between(0, rows.length));
}

export function erasableRows({ rowsOf, context }: Scene): StoredRow[] {
  return rowsOf(context).filter(({ table }) => released.ERASED_TABLES.includes(table));
}

/** The rows that src/jobs/message-erasure.ts offers, and many that `erase_rows` must leave. */
function offersOf(scene: Scene): Offer[] {
  const erasures = released.erasuresOf(scene.rows, scene.context);
  return erasableRows(scene).flatMap(({ table, key, value }): Offer | [] => {
    if (table === 'attachment')
      return { table, key, value: released.encodeErasures([...erasures]) };
    if (table === 'replacement') {
      const made = Math.floor(Number(key) / released.REPLACEMENT_SPAN);
      const isErased = erasures.some((each) => made >= each.sinceVersion && made < each.version);
      return isErased ? { table, key, value: NO_BYTES } : [];
    }
    if (table !== 'message' && table !== 'former') return { table, key, value: NO_BYTES };
    const seq = table === 'former' ? Math.floor(Number(key) / released.EDITS_MAX) : Number(key);
    const row = released.decodeMessageRow(value);
    if (row === null || !erasures.some(({ fromSeq, endSeq }) => fromSeq <= seq && seq < endSeq))
      return [];
    const skeleton = released.skeletonOf(row, released.pendingKeeps(erasures, seq));
    return { table, key, value: released.erasedRow(row, skeleton) };
  });
}

function anyPerson({ dice, habits }: Scene): string {
  return dice.pick(habits.people) || dice.pick(['ada', 'bob', 'cy']);
}

const eraseAuthor: Maker = (scene) => {
  const { dice, archive, rows, context, header, config } = scene;
  const person = anyPerson(scene);
  const messages = archive.messagesOf(context);
  const get: typeof rows.get = (table, id, key) =>
    table === 'message' ? messages.get(Number(key)) : rows.get(table, id, key);
  // The proposer may have read the log before its newest messages.
  const lastSeq = Math.max(0, header.lastSeq - dice.pick([0, 0, 0, 1, 4]));
  const unread = released.decodeMessageRow(messages.get(lastSeq + 1));
  const source = { rows: { get }, context, lastSeq, ownership: released.ownershipOf(config) };
  const isReadable = released.isVisible(header) && !released.isCold(header);
  const page = isReadable ? released.authoredPage(source, { person, from: null }) : null;
  const hers = seqsOf(minus(page?.seqs ?? [], page?.unsure ?? [])).toReversed();
  const seqs = hers.slice(0, mostly(scene, released.ERASED_AT_ONCE, 1, 17));
  return {
    type: 'erase_author',
    context,
    person,
    seqs,
    readVersion: unread === null ? header.version : unread.version - 1,
    isLast: seqs.length === hers.length || dice.chance(0.5),
    ...since(scene, 10, 0.9, { hasLeftovers: dice.chance(0.2) }),
  };
};

const purgeStep: Maker = (scene) => ({
  type: 'purge_step',
  context: scene.context,
  rows: stepOf(scene, erasableRows(scene)),
});

export const ERASURE_COMMANDS = {
  erase_rows: (scene) => ({
    type: 'erase_rows',
    context: scene.context,
    rows: stepOf(scene, offersOf(scene)),
  }),
  erase_done: ({ context, header, dice }) => ({
    type: 'erase_done',
    context,
    version: dice.chance(0.8) ? header.version : dice.between(0, header.version),
  }),
  erase_author: eraseAuthor,
  purge_owned: (scene) => ({
    type: 'purge_owned',
    context: scene.context,
    person: anyPerson(scene),
    updatedBefore: scene.dice.pick([null, null, 0, scene.nowMs + 1]),
    ...since(scene, 10, 0.6, { hasPosts: scene.dice.chance(0.6) }),
  }),
  fence: (scene) => {
    const tenant = released.tenantOf(scene.context);
    const ofPerson = [released.personHash(tenant, anyPerson(scene))];
    const ofPrefix = released.filterHashes(released.storedId(tenant, ''), []);
    const hashes = mostly(scene, scene.dice.pick([ofPerson, ofPerson, ofPrefix]), []);
    return { type: 'fence', context: '', hashes, isFinal: scene.dice.chance(0.7) };
  },
  purge: ({ context }) => ({ type: 'purge', context }),
  purge_idle: ({ context, nowMs, dice }) => ({
    type: 'purge_idle',
    context,
    updatedBefore: dice.pick([0, nowMs - 60_000, nowMs + 1]),
  }),
  expire: ({ context }) => ({ type: 'expire', context }),
  purge_step: purgeStep,
  purge_defer: ({ context }) => ({ type: 'purge_defer', context }),
  // Apply trusts the leader that no row is left.
  purge_done: (scene) =>
    scene.header.status === 'purged' && erasableRows(scene).length > 0
      ? purgeStep(scene)
      : { type: 'purge_done', context: scene.context },
  forget: ({ context }) => ({ type: 'forget', context }),
  forget_departures: ({ context }) => ({ type: 'forget_departures', context }),
} satisfies Record<string, Maker>;
