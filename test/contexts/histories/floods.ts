/** Long runs of one command, which take a context to a limit that random steps do not reach. */
import { removalOf, type Command } from '../../../src/contexts/index.ts';
import { append, MemoryRows, put, user } from '../../support/contexts-fixture.ts';
import { stepOf } from '../models/restores.ts';
import { MAKERS } from './commands.ts';
import { anyUsage, nextMessages } from './contents.ts';
import { released } from './release.ts';
import { json, NO_BYTES, type Scene } from './scene.ts';

export interface Flood {
  readonly formats: readonly number[];
  /** `now`: the scene after the commands so far. */
  readonly commands: (now: () => Scene) => Generator<Command>;
}

const context = 'c';
const LIMITS = { ttlSeconds: 600, metadataText: json({}), bytesMax: 1e6 };

function* times(count: number, make: (number: number) => Command): Generator<Command> {
  for (let number = 0; number < count; number++) yield make(number);
}

/** A room of an application, in which each person has asked. */
function* room(): Generator<Command> {
  yield put({ metadataText: json({ app: 'shop' }) });
  for (const person of ['ada', 'bob', 'cy'])
    yield { ...append([{ ...user(), author: person }]), origin: { person, beganAt: 0 } };
}

function* endedDraft(draft: string, rowCount: number): Generator<Command> {
  yield { type: 'draft_open', context, draft, ...LIMITS, openMax: 1 };
  yield* times(rowCount, (offset) => ({
    type: 'draft_add',
    context,
    draft,
    offset,
    lines: json(1),
  }));
  yield { type: 'draft_end', context, draft, reason: 'deleted' };
}

export const FLOODS: Record<string, Flood> = {
  'pending erasures': {
    formats: [11],
    *commands() {
      const erase: Command = { type: 'edit', context, ...removalOf(1), erase: true };
      // Each erasure reads the list of all, so a restore brings most of them.
      const saved = Object.assign(new MemoryRows(), { format: 11 });
      for (const command of [...room(), erase]) saved.run(command);
      const erasures = Array(released.ERASURES_MAX - 2).fill(
        released.erasuresOf(saved, context)[0],
      );
      saved.stored.set(`purging|${context}|`, released.encodeErasures(erasures));
      yield stepOf(saved);
      yield* times(3, () => erase);
      const step = { person: 'cy', seqs: [], readVersion: 1e6, isLast: true };
      yield { type: 'erase_author', context, ...step };
      yield { type: 'edit', context, ...removalOf(2), erase: true };
      yield append([], { rewindTo: 0, erase: true });
    },
  },
  'calls aside': {
    formats: [10],
    *commands(now) {
      yield* room();
      yield* times(257, (number) => {
        const call = `aside_${number}`;
        const report = anyUsage(now(), call);
        return { type: 'call_begin', context, call, report, ...LIMITS, create: null, turn: null };
      });
    },
  },
  'ended drafts': {
    formats: [5, 11],
    *commands(now) {
      yield put();
      yield* endedDraft('long', now().format === 11 ? 1001 : 1);
      for (let number = 0; number < 256; number++) yield* endedDraft(`d${number}`, 0);
      yield { type: 'draft_end', context, draft: 'long', reason: 'expired' };
      yield* endedDraft('last', 0);
    },
  },
  'model calls': {
    formats: [11],
    *commands() {
      yield* room();
      yield* times(1100, (number) => {
        const counts = { outputTokens: number, cachedTokens: 0, toolTokens: 0 };
        return { type: 'model_call', context, version: 3, inputTokens: 30, ...counts };
      });
    },
  },
  cuts: {
    formats: [11, 12],
    *commands() {
      yield* room();
      const name = { seq: 3, idText: NO_BYTES, bytesMax: 1000 };
      yield* times(2050, (vote) => ({
        type: 'patch_message',
        context,
        ...name,
        patchText: json({ vote }),
      }));
    },
  },
  messages: {
    formats: [11, 12],
    *commands(now) {
      yield* room();
      for (let batch = 0; batch < 12; batch++) {
        const messages = nextMessages(now(), 100).filter(({ tokens }) => tokens < 10_000);
        yield { ...append(messages), upsert: true };
        yield MAKERS.attach(now());
      }
    },
  },
};
