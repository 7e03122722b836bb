/** A conversation of the gateway keeps the user's tasks, and never an earlier one without the later ones. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import {
  projectView,
  windowAt,
  type NewMessage,
  type Policy,
} from '../../../src/contexts/index.ts';
import {
  append,
  assistant,
  call,
  codeOf,
  created,
  message,
  namesOf,
  policy,
  result,
  system,
  text,
  user,
  type MemoryRows,
} from '../../support/contexts-fixture.ts';
import { ROUNDS, SEED } from '../../support/seed.ts';
import { checkSums } from '../models/edits.ts';

const BUDGET = 2000;

/** A system prompt, rules and a first task. */
function start(more: readonly NewMessage[] = [], change: Partial<Policy> = {}): MemoryRows {
  const settings = {
    tokenBudget: BUDGET,
    triggerRatio: 1,
    policy: policy({ pinsFirstMessages: true, ...change }),
  };
  return created(settings, [system(), user(100), user(20), ...more]);
}

function beginTurn(rows: MemoryRows): void {
  const { version } = rows.head;
  const unchanged = { replaces: '', idempotency: null, put: null, edits: [], append: null };
  const { reply } = rows.run({
    type: 'call_begin',
    context: 'c',
    call: 'call',
    report: { version, inputTokens: 0, outputTokens: 0, cachedTokens: 0, toolTokens: 0 },
    ttlSeconds: 10,
    metadataText: Buffer.from('{}'),
    bytesMax: 1000,
    create: null,
    turn: { ...unchanged, ifVersion: version, arrivalVersion: version, copies: [] },
  });
  assert.equal(codeOf(reply), 'ok');
}

const asking = (tokens: number) => [assistant(text()), user(tokens)];

/** Equal texts after results would be an agent's reminders. */
const ownText = (id: string) => text(`hello ${'a'.repeat(Number(id))}`);

/** The messages that an event of each kind appends. All texts begin alike. */
const EVENTS = {
  question: (tokens: number) => asking(tokens),
  secondQuestion: (each: number, id: string) => [message('user', [ownText(id)], { each })],
  image: (each: number) => [assistant(), message('user', [{ type: 'image' }], { each })],
  answer: (each: number) => [message('assistant', [text()], { each })],
  result: (each: number, id: string) => [
    assistant(call(id)),
    message('tool', [result(id)], { each }),
  ],
  remark: (each: number, id: string) => [
    assistant(call(id)),
    message('user', [result(id), ownText(id)], { each }),
  ],
};

it('a turn in command format 7 leaves the window to the released rule', () => {
  for (const format of [7, 8]) {
    const rows = Object.assign(start(asking(20)), { format });
    beginTurn(rows);
    for (let i = 0; i < 10; i++) rows.run(append(asking(500)));
    assert.equal(rows.shown(null, false).startsWith('1,2,3,5,'), format === 8);
  }
});

it('a version from before the first turn keeps its answers', () => {
  const rows = start([
    ...asking(20),
    ...[1, 2, 3].flatMap(() => [...EVENTS.answer(500), user(20)]),
  ]);
  const [{ version }, then] = [rows.head, rows.shown(900, false)];
  beginTurn(rows);
  rows.run(append(asking(20)));
  const view = windowAt(rows, 'c', version);
  assert.ok(view !== null && !('code' in view));
  assert.equal(namesOf(projectView(rows, 'c', view, { budgetTokens: 900, full: false })), then);
  assert.deepEqual([then.includes(',5,'), rows.shown(900, false).includes(',5,')], [false, true]);
});

it('the outputs that command format 8 has guessed stay so in its versions, and no longer', () => {
  const rows = Object.assign(start(asking(20)), { format: 8 });
  const work = () => {
    beginTurn(rows);
    for (let i = 0; i < 10; i++) rows.run(append(asking(300)));
  };
  work();
  const [{ version }, then] = [rows.head, rows.shown(900, false)];
  assert.match(then, /^1,2,3,5,/);
  rows.format = 9;
  work();
  assert.doesNotMatch(rows.shown(), /,[35],/);
  const view = windowAt(rows, 'c', version);
  assert.ok(view !== null && !('code' in view));
  assert.equal(namesOf(projectView(rows, 'c', view, { budgetTokens: 900, full: false })), then);
});

it('short tasks outlast their answers and results', () => {
  const rows = start();
  beginTurn(rows);
  for (let i = 0; i < 10; i++) {
    const output = message('tool', [result(`${i}`)], { each: 600 });
    rows.run(append([assistant(call(`${i}`)), output, ...asking(20)]));
  }
  assert.match(rows.shown(), /^1,2,3,7,11,15,19,23,/);
});

it('a later system message outlasts the tasks, unless newer ones fill its share', () => {
  const rows = start([assistant(text()), system()]);
  beginTurn(rows);
  for (let i = 0; i < 20; i++) rows.run(append(asking(300)));
  for (const budget of [null, 1000]) assert.match(rows.shown(budget), /^1,2,5,/);
  for (let i = 0; i < 20; i++)
    rows.run(append([message('system', [text()], { each: 50 }), ...asking(300)]));
  assert.doesNotMatch(rows.shown(), /,5,/);
});

it("an agent's reminders after each result displace no task", () => {
  for (const each of [20, 150]) {
    for (const isRemark of [false, true]) {
      const rows = start();
      beginTurn(rows);
      for (let i = 0; i < 40; i++) {
        const [output, reminder] = [result(`${i}`), text(`Turn ${i} of 40.`)];
        const rest = isRemark
          ? [message('user', [output, reminder], { each })]
          : [message('tool', [output], { each: 300 }), message('user', [reminder], { each })];
        rows.run(append([assistant(call(`${i}`)), ...rest]));
        assert.match(rows.shown(), /^1,2,3,/, JSON.stringify({ each, isRemark, i }));
      }
    }
  }
});

it('a remark that leaves with its step takes the earlier tasks with it', () => {
  const remark = message('user', [result('a'), text()], { each: 10 });
  const rows = start([message('assistant', [call('a')], { each: 150 }), remark]);
  beginTurn(rows);
  rows.run(append([user(900)]));
  for (let budget = 1000; budget < 1200; budget += 10) {
    const seqs = rows.window(budget).elements.map(({ seq }) => seq);
    assert.ok(seqs.includes(5) || !seqs.includes(3), `${budget}: ${seqs}`);
  }
});

it('no generated window has a task without all later ones, under any policy and budget', async () => {
  const tokens = fc.oneof(fc.integer({ min: 1, max: 60 }), fc.integer({ min: 1, max: 900 }));
  const event = fc.tuple(fc.constantFrom(...Object.values(EVENTS)), tokens, fc.nat(BUDGET));
  const events = fc.array(event, { minLength: 15, maxLength: 30 });
  const policies = fc.constantFrom<Partial<Policy>>(
    {},
    { limit: 12 },
    { pin: false },
    { pinsFirstMessages: false },
    { strategy: 'skip_parts' },
    { strategy: 'manual' },
  );
  const property = fc.property(events, policies, (given, change) => {
    const rows = start([assistant()], change);
    beginTurn(rows);
    let tasks = [3];
    let question = 3;
    for (const [i, [messagesOf, size, budget]] of given.entries()) {
      const added = messagesOf(size, `${i}`);
      rows.run(append(added));
      checkSums(rows, `event ${i}`);
      const isOfUser = added.at(-1)?.roleKind === user().roleKind;
      // An image without a text counts as an agent's screenshot.
      if (isOfUser && messagesOf !== EVENTS.image) tasks.push(rows.head.lastSeq);
      if (isOfUser && messagesOf !== EVENTS.remark) question = rows.head.lastSeq;
      // The newest question outlasts the remarks after it.
      const stored = rows
        .shown()
        .split(',')
        .map((name) => Number.parseInt(name));
      tasks = tasks.filter((seq) => seq <= question || stored.includes(seq));
      for (const smaller of [null, budget + 1]) {
        const seqs = rows.window(smaller).elements.map(({ seq }) => seq);
        const oldest = tasks.find((seq) => seq !== question && seqs.includes(seq)) ?? question;
        const lost = tasks.filter((seq) => seq > oldest && !seqs.includes(seq));
        if (oldest !== question) assert.deepEqual(lost, [], `the window is ${seqs}`);
      }
      if (change.pinsFirstMessages !== false) assert.ok(stored.includes(2), 'the rules stay');
    }
  });
  await fc.assert(property, { numRuns: 20 * ROUNDS, seed: SEED, endOnFailure: true });
});
