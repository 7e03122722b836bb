/** Random commands of clients that change settings, messages and windows. */
import type { CommandOf, NewMessage } from '../../../src/contexts/index.ts';
import {
  anyMessage,
  anySettings,
  anyUsage,
  FILES,
  nextMessages,
  systemPrompt,
  variantOf,
} from './contents.ts';
import { released } from './release.ts';
import {
  anySeq,
  anyVersion,
  currentSeqs,
  json,
  messageAt,
  mostly,
  NO_BYTES,
  presentVersion,
  since,
  some,
  type Maker,
  type Scene,
} from './scene.ts';

export type Append = CommandOf<'draft_finish'>['append'];

export function anyKey(scene: Scene, share: number): Append['idempotency'] {
  const { dice } = scene;
  if (!dice.chance(share)) return null;
  const key = dice.chance(0.4) ? dice.pick(['k', 'l']) : dice.name('k');
  return { key, digest: new Uint8Array(mostly(scene, 16, 16, 65)).fill(dice.pick([1, 1, 2])) };
}

export function appendOf(scene: Scene, messages: readonly NewMessage[]): Append {
  return {
    messages,
    ifVersion: anyVersion(scene),
    idempotency: anyKey(scene, 0.2),
    model: scene.dice.chance(0.01) ? 'outdated' : scene.config.model,
    rewindTo: -1,
    erase: false,
    upsert: false,
    create: null,
  };
}

/** Takes messages back, and often stores them again, as a client that inserts a message does. */
function anyRewind(scene: Scene): Append {
  const { dice, header } = scene;
  const rewindTo = mostly(scene, anySeq(scene) - 1, 0, header.lastSeq, header.lastSeq + 1);
  const taken = currentSeqs(scene).filter((seq) => seq > rewindTo);
  const again = (dice.chance(0.5) ? taken.slice(0, 12) : [])
    .flatMap((seq) => messageAt(scene, seq) ?? [])
    .map((each) => (dice.chance(0.2) ? variantOf(scene, each) : each));
  const messages = [...nextMessages(scene, dice.between(0, 2), rewindTo), ...again];
  return {
    ...appendOf(scene, messages),
    rewindTo,
    erase: dice.chance(0.25),
    upsert: dice.chance(0.3),
  };
}

/** Saves the newest messages again, as an agent does after each step. */
function anyUpsert(scene: Scene): Append {
  const { dice } = scene;
  const saved = currentSeqs(scene)
    .slice(-dice.pick([1, 3, 8, 40]))
    .flatMap((seq) => messageAt(scene, seq) ?? [])
    .filter(({ idText }) => idText.length > 0)
    .map((each) => (dice.chance(0.6) ? variantOf(scene, each) : each));
  const messages = [...saved, ...nextMessages(scene, dice.between(saved.length > 0 ? 0 : 1, 2))];
  if (dice.chance(0.1)) messages.reverse();
  if (dice.chance(0.03)) messages.push(...messages);
  const rewound = dice.chance(0.1) && { rewindTo: anySeq(scene), erase: dice.chance(0.3) };
  const imported = since(scene, 5, 0.05, { imported: { createdAt: 0, updatedAt: 0 } });
  const upsert = mostly(scene, true, false);
  return { ...appendOf(scene, messages), upsert, ...rewound, ...imported };
}

function anyImport(scene: Scene): Append {
  const { dice, habits, nowMs } = scene;
  const messages = nextMessages(scene, dice.between(1, 6)).map((each) =>
    scene.format >= 9 ? { ...each, author: dice.pick(habits.people) } : each,
  );
  const times = { createdAt: dice.pick([0, nowMs - 9e7]), updatedAt: dice.pick([0, nowMs - 8e7]) };
  return { ...appendOf(scene, messages), ...since(scene, 5, 1, { imported: times }) };
}

export function anyAppend(scene: Scene): Append {
  const { dice, habits, header } = scene;
  if (header.lastSeq > 0 && dice.chance(0.15)) return anyRewind(scene);
  if (dice.chance(habits.ids / 3)) return anyUpsert(scene);
  if (dice.chance(header.lastSeq === 0 ? 0.2 : 0.03)) return anyImport(scene);
  // Ids are indexed, and their messages can be trimmed, in runs of 64.
  const many = header.lastSeq < 64 ? 70 : 0;
  return appendOf(scene, nextMessages(scene, mostly(scene, dice.between(1, 4), 0, 12, many)));
}

/** The name of a message: its seq, or its id. */
function nameOf(scene: Scene, seq: number) {
  const idText = messageAt(scene, seq)?.idText ?? NO_BYTES;
  const isById = idText.length > 0 && scene.dice.chance(0.5);
  return isById ? { seq: 0, idText } : { seq, idText: NO_BYTES };
}

export function anyEdit(scene: Scene): Omit<CommandOf<'edit'>, 'type' | 'context'> {
  const { dice } = scene;
  const seq = anySeq(scene);
  const before = messageAt(scene, seq);
  const other = () => mostly(scene, anyMessage(scene), messageAt(scene, anySeq(scene)));
  const replacement = before !== null && dice.chance(0.7) ? variantOf(scene, before) : other();
  return {
    ...nameOf(scene, seq),
    message: dice.chance(0.55) ? replacement : null,
    ifVersion: anyVersion(scene),
    model: mostly(scene, scene.config.model, 'outdated'),
    erase: dice.chance(0.4),
  };
}

export function anyPut(scene: Scene): Omit<CommandOf<'put'>, 'type' | 'context'> {
  const { dice, header } = scene;
  const revision = mostly(scene, header.configRevision, 0, header.configRevision + 1);
  return {
    settings: anySettings(scene, header.version === 0 ? 0.9 : 0.4),
    ifConfigRevision: dice.chance(0.7) ? -1 : revision,
    mustExist: dice.chance(0.15),
  };
}

function anyToken(scene: Scene): Uint8Array {
  return new Uint8Array(mostly(scene, 16, 3)).fill(scene.dice.pick([1, 1, 2]));
}

const summarise: Maker = (scene) => {
  const { dice, context, header, rows, config } = scene;
  const isReadable = released.isVisible(rows.header(context)) && !released.isCold(header);
  const due = isReadable ? released.dueRange({ rows, context, header, config }, 0.3) : null;
  const pointAt = (seq: number) => ({ seq, part: 0, offset: 0 });
  const covered = header.summary?.next?.end ?? header.window.summary?.end;
  const from = due?.[0] ?? covered ?? pointAt(header.leadingSeq + 1);
  const anyEnd = pointAt(dice.between(from.seq, Math.max(from.seq, header.lastSeq)));
  const to = due !== null && dice.chance(0.7) ? due[1] : anyEnd;
  const message = released.isBefore(from, to) ? systemPrompt(scene) : null;
  return {
    type: 'summarise',
    context,
    version: mostly(scene, header.version, dice.between(0, header.version + 1)),
    from,
    to,
    isLast: dice.chance(0.75),
    message: mostly(scene, message, null),
  };
};

export function attachOf(scene: Scene, file: (typeof FILES)[number]): CommandOf<'attach'> {
  const { context, header } = scene;
  const erased = since(scene, 6, 0.8, { erasedVersion: header.erasedVersion });
  return { type: 'attach', context, ...file, bytes: file.content.length, piece: 0, ...erased };
}

export const CLIENT_COMMANDS = {
  put: (scene) => ({ type: 'put', context: scene.context, ...anyPut(scene) }),
  append: (scene) => ({
    type: 'append',
    context: scene.context,
    ...anyAppend(scene),
    create: scene.dice.chance(0.7) ? anySettings(scene, 0.9) : null,
    ...since(scene, 7, 0.1, { firstSentAt: scene.nowMs - scene.dice.pick([0, 1e9]) }),
  }),
  edit: (scene) => ({ type: 'edit', context: scene.context, ...anyEdit(scene) }),
  patch_message: (scene) => ({
    type: 'patch_message',
    context: scene.context,
    ...nameOf(scene, anySeq(scene)),
    patchText: json(
      mostly<unknown>(scene, { vote: scene.dice.pick([1, 2, 'up', null, { by: 1 }]) }, []),
    ),
    bytesMax: mostly(scene, 10_000, 10),
  }),
  compact: (scene) => ({
    type: 'compact',
    context: scene.context,
    replacement: [
      ...some(scene, 0, 1, () => systemPrompt(scene)),
      ...some(scene, 0, 2, () => anyMessage(scene)),
    ],
    ifVersion: anyVersion(scene),
    keepFromSeq: scene.dice.chance(0.3) ? 0 : mostly(scene, anySeq(scene), 1e6),
    claim: scene.dice.chance(scene.header.claim === null ? 0.05 : 0.7) ? anyToken(scene) : null,
  }),
  claim: (scene) => ({
    type: 'claim',
    context: scene.context,
    ttlSeconds: scene.dice.pick([0, 1, 60]),
    token: anyToken(scene),
  }),
  summarise,
  attach: (scene) => ({
    ...attachOf(scene, scene.dice.pick(FILES)),
    ...mostly<object>(scene, {}, { piece: 1 }, { erasedVersion: 1 }),
  }),
  usage: (scene) => ({ type: 'usage', context: scene.context, ...anyUsage(scene) }),
  model_call: (scene) => ({ type: 'model_call', context: scene.context, ...anyUsage(scene) }),
  cache_marks: ({ context, dice }) => ({ type: 'cache_marks', context, isHour: dice.chance(0.5) }),
  tombstone: ({ context }) => ({ type: 'tombstone', context }),
  undelete: ({ context }) => ({ type: 'undelete', context }),
  clear: (scene) => {
    const repeated = Math.max(0, scene.header.clearedVersion - 1);
    const ifVersion = scene.dice.chance(0.4) ? repeated : presentVersion(scene);
    return { type: 'clear', context: scene.context, ...since(scene, 9, 0.5, { ifVersion }) };
  },
  repeat_history: (scene) => ({
    type: 'repeat_history',
    context: scene.context,
    lastSeq: mostly(scene, scene.header.lastSeq, 0),
  }),
  own_id: ({ context }) => ({ type: 'own_id', context }),
} satisfies Record<string, Maker>;
