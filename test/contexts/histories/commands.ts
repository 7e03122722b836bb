/** All commands, the states of a context, and the commands that are usual in each state. */
import { ARCHIVE_COMMANDS } from './archive-commands.ts';
import { CALL_COMMANDS, draftsOf } from './call-commands.ts';
import { CLIENT_COMMANDS } from './client-commands.ts';
import { COPY_COMMANDS } from './copy-commands.ts';
import { ERASURE_COMMANDS } from './erasure-commands.ts';
import { released } from './release.ts';
import type { Maker, Scene, Type } from './scene.ts';

export const MAKERS: Record<Type, Maker> = {
  ...CLIENT_COMMANDS,
  ...CALL_COMMANDS,
  ...ERASURE_COMMANDS,
  ...ARCHIVE_COMMANDS,
  ...COPY_COMMANDS,
};

export const TYPES = Object.keys(MAKERS) as Type[];

/** The commands that each format has added. */
const ADDED: Record<number, readonly Type[]> = {
  3: ['model_call'],
  5: ['cache_marks', 'undelete', 'restore'],
  6: ['summarise', 'patch_message'],
  7: ['call_begin', 'call_end', 'ledger_add'],
  8: ['cool_begin', 'cool', 'cool_sweep', 'thaw', 'purge_idle', 'purge_defer', 'own_id', 'forget'],
  9: [
    'archive_ack',
    'archive_trim',
    'archive_rewind',
    'mark_lost',
    'salvage',
    'purge_owned',
    'erase_author',
    'fence',
    'repeat_history',
  ],
  10: ['forget_departures'],
};

const FIRST_FORMATS = new Map(
  Object.entries(ADDED).flatMap(([format, types]) => types.map((type) => [type, Number(format)])),
);

export function firstFormatOf(type: Type): number {
  return FIRST_FORMATS.get(type) ?? 1;
}

export type Weights = Partial<Record<Type, number>>;

const WRITES: Weights = {
  append: 30,
  edit: 10,
  put: 4,
  patch_message: 3,
  compact: 2,
  summarise: 5,
  claim: 1,
  usage: 3,
  model_call: 4,
  draft_open: 3,
  call_begin: 10,
  erase_author: 2,
  repeat_history: 1,
  ack_archived: 2,
  archive_ack: 2,
  archive_trim: 2,
};

interface State {
  readonly holds: (scene: Scene) => boolean;
  readonly usual: Weights;
}

const hasRow = ({ rows, context }: Scene, table: 'header' | 'expired' | 'uncleaned') =>
  rows.get(table, context, '') !== undefined;
const isHot = (scene: Scene) =>
  hasRow(scene, 'header') && released.isVisible(scene.header) && scene.header.cold === undefined;

/** A context may be in several states at once. */
export const STATES = {
  absent: {
    holds: (scene) => !hasRow(scene, 'header'),
    usual: { put: 4, append: 4, call_begin: 3, copy: 8, restore: 2 },
  },
  active: { holds: (scene) => isHot(scene) && scene.header.status === 'active', usual: WRITES },
  tombstoned: {
    holds: ({ header }) => header.status === 'tombstoned',
    usual: { undelete: 6, purge: 1, erase_author: 2, call_end: 1, draft_add: 1 },
  },
  purged: {
    holds: ({ header }) => header.status === 'purged',
    usual: { purge_step: 3, purge_done: 6, restore: 5, forget: 2, forget_departures: 1, purge: 1 },
  },
  expired: {
    holds: (scene) => hasRow(scene, 'expired') || hasRow(scene, 'uncleaned'),
    usual: { purge_defer: 6 },
  },
  'being copied': {
    holds: ({ header }) => header.status === 'copying' && header.restoring === undefined,
    usual: { copy: 10, attach: 1, cancel_copy: 1, expire: 1 },
  },
  'being restored': {
    holds: ({ header }) => header.restoring !== undefined,
    usual: { restore: 10, expire: 1 },
  },
  forked: { holds: (scene) => isHot(scene) && scene.header.forkedFrom !== null, usual: {} },
  'restored with skipped versions': {
    holds: ({ header }) => (header.skipTo ?? 0) > header.version,
    usual: { tombstone: 3, clear: 3, erase_author: 10, draft_open: 10 },
  },
  cooling: {
    holds: ({ header }) => header.cold?.phase === 'copying',
    usual: { cool: 10, append: 1, model_call: 1, draft_open: 1 },
  },
  leaving: {
    holds: ({ header }) => header.cold?.phase === 'leaving',
    usual: { cool_sweep: 20 },
  },
  cold: {
    holds: ({ header }) => released.isCold(header),
    usual: { thaw: 3, mark_lost: 2, append: 2, call_begin: 1, tombstone: 1, purge_owned: 1 },
  },
  'lost image': {
    holds: ({ header }) => header.lost?.isImage === true,
    usual: { salvage: 10, clear: 4 },
  },
  'lost messages': {
    holds: ({ header }) => header.lost?.isImage === false,
    usual: { mark_lost: 2 },
  },
  trimmed: {
    holds: (scene) => isHot(scene) && scene.header.trimmedSeq > 0,
    usual: { restore_messages: 2, mark_lost: 1 },
  },
  erasing: {
    holds: ({ header }) => header.erasing,
    usual: { erase_rows: 10, erase_done: 5 },
  },
  drafting: {
    holds: (scene) => isHot(scene) && draftsOf(scene).open.length > 0,
    usual: { call_end: 35, draft_add: 10, draft_finish: 8, draft_end: 5, draft_stop: 2 },
  },
  'owned by its first speaker': {
    holds: ({ config: { ownership }, format }) =>
      format >= 10 && ownership?.basis === 'first' && ownership.owner !== '',
    usual: { purge_owned: 6 },
  },
  'owned by a guess': {
    holds: ({ config }) => config.ownership?.basis === 'history',
    usual: { repeat_history: 3, patch_message: 5, put: 5 },
  },
  unowned: {
    holds: (scene) =>
      isHot(scene) && scene.config.ownership?.owner === '' && !scene.config.ownership.hasAuthors,
    usual: { repeat_history: 4 },
  },
  room: {
    holds: (scene) => isHot(scene) && scene.config.ownership?.hasAuthors === true,
    usual: { erase_author: 4 },
  },
  'with a ttl': { holds: ({ config }) => config.ttlSeconds > 0, usual: { expire: 1 } },
} satisfies Record<string, State>;

export function statesOf(scene: Scene): [string, State][] {
  return Object.entries(STATES).filter(([, { holds }]) => holds(scene));
}
