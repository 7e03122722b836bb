/** Three programs with their own histories take random turns in one room. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { refuse, say, type Api, type Seen } from '../../support/model/index.ts';
import { ROUNDS, SEED } from '../../support/seed.ts';
import { APIS, startRooms } from './setup.ts';

const { model, openRoom } = await startRooms();
/** The whole log is read after each turn, so the cost grows with the square. */
const TURNS = ROUNDS === 1 ? 150 : 300;
const ACTIONS = ['ask', 'ask', 'ask', 'ask', 'regenerate', 'edit', 'retry', 'refused'] as const;

const TURN = fc.record({
  action: fc.constantFrom(...ACTIONS),
  stream: fc.boolean(),
  /** An edit or a regeneration goes back by so many exchanges. */
  back: fc.constantFrom(1, 1, 1, 2, 3),
  /** People repeat each other's words, and the model repeats its own. */
  isCommon: fc.constantFrom(true, false, false),
  hasKey: fc.boolean(),
});
type Turn = typeof TURN extends fc.Arbitrary<infer T> ? T : never;
/** The turns of those programs that speak at the same time. */
const ROUND = fc.oneof(
  { weight: 5, arbitrary: fc.tuple(fc.nat(2), fc.tuple(TURN)) },
  { weight: 1, arbitrary: fc.tuple(fc.nat(2), fc.tuple(TURN, TURN, TURN)) },
);

type Room = Awaited<ReturnType<typeof openRoom>>;

/** The model's reply to each person's running call; null for a refusal. */
const replies = new Map<string, string | null>();

function answer(seen: Seen): void {
  const { user, metadata } = seen.body as { user?: string; metadata?: { user_id: string } };
  const reply = replies.get(user ?? metadata?.user_id ?? '');
  if (reply) say(seen, reply, { id: String(model.seen.length) });
  else refuse(seen, 'No.');
}

class Program {
  history: string[] = [];
  readonly person: string;
  readonly #api: Api;
  readonly #room: Room;
  #count = 0;

  constructor(person: string, api: Api, room: Room) {
    this.person = person;
    this.#api = api;
    this.#room = room;
  }

  async take({ action, stream, back, isCommon, hasKey }: Turn): Promise<void> {
    const name = `${this.person}-${this.#count++}`;
    // A request without an answer counts as a new question, so the first exchange stays.
    const goesBack = ['edit', 'regenerate'].includes(action) && this.history.length > 2 * back;
    const kept = goesBack ? this.history.slice(0, -2 * back) : this.history;
    // Two equal exchanges in a row would make a regeneration look like a third.
    const fresh = isCommon && !kept.slice(-6).includes('Yes') ? 'Yes' : `Q ${name}`;
    const repeated = goesBack && action === 'regenerate' ? this.history[kept.length] : undefined;
    const messages = [...kept, repeated ?? fresh];
    const reply = isCommon && stream && this.history.length > 0 ? 'All right' : `A ${name}`;
    replies.set(this.person, action === 'refused' ? null : reply);

    const key = hasKey ? { 'idempotency-key': name } : undefined;
    const send = (headers?: Record<string, string>) => {
      model.next.push(answer);
      return this.#room.ask(this.person, messages, { api: this.#api, headers, fields: { stream } });
    };
    const { status, text } = await send(key);
    if (action === 'refused') return assert.equal(status, 400);
    assert.equal(status, 200, text);
    if (action === 'retry')
      assert.equal((await send(key ?? { 'x-stainless-retry-count': '1' })).status, 200);
    this.history = [...messages, reply];
  }
}

for (let round = 0; round < ROUNDS; round++) {
  test(`${TURNS} random turns lose no message and store none twice, round ${round}`, async () => {
    const room = await openRoom();
    const programs = APIS.map((api, i) => new Program(['ada', 'bob', 'cy'][i] ?? '', api, room));
    let taken = 0;
    for (const [first, turns] of await fc.sample(ROUND, { numRuns: TURNS, seed: SEED + round })) {
      if (taken >= TURNS) break;
      taken += turns.length;
      await Promise.all(turns.map(async (turn, i) => programs[(first + i) % 3]?.take(turn)));
      const expected = programs.flatMap(({ person, history }) =>
        history.map((text) => `${person}:${text}`),
      );
      const personOf = (line: string) => line.slice(0, line.indexOf(':'));
      const byPerson = (await room.log()).toSorted((a, b) =>
        personOf(a).localeCompare(personOf(b)),
      );
      assert.deepEqual(byPerson, expected, `after ${taken} turns: ${JSON.stringify(turns)}`);
    }
  });
}
