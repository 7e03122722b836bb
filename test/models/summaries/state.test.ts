/** Summaries in the state machine, written by a model that lists the facts which it was shown. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NO_DIALECT } from '../../../src/messages/dialects.ts';
import { encodeCommand, LIFE_FORMAT } from '../../../src/contexts/index.ts';
import { isWholeWindow, projectView, windowAt, windowNow } from '../../../src/contexts/index.ts';
import type { Command, NewMessage, Policy, Projection } from '../../../src/contexts/index.ts';
import { screen } from '../../../src/replication/keep-out-of-log.ts';
import { RenderCache } from '../../../src/reads/render-cache.ts';
import { pieceAnswer, type Piece } from '../../../src/reads/summary-piece.ts';
import { checkSums, edit, erase, patch, fork, rewind } from '../../contexts/models/edits.ts';
import { rowsOf, stepOf } from '../../contexts/models/restores.ts';
import { seededRandom } from '../../raft/sim/clock.ts';
import * as fixture from '../../support/contexts-fixture.ts';
import { ROUNDS, SEED } from '../../support/seed.ts';

const { append, codeOf, compact, explained, MemoryRows, message, policy, put, text } = fixture;
const BUDGET = 2000;
const SUMMARY: Partial<Policy> = { strategy: 'summary', summary: { instructions: '', tokens: 0 } };
const CLEAR: Command = { type: 'clear', context: 'c' };

const factsIn = (value: string): string[] => [...new Set(value.match(/F\d+\b/g))].toSorted();
const textOf = ({ elements }: Projection): string =>
  elements
    .flatMap(({ row, kept }) => {
      const parts: object[] = JSON.parse(fixture.textOf(row.bytes, row.partsStart, row.partsEnd));
      return JSON.stringify(parts.filter((_, i) => kept?.includes(i) !== false));
    })
    .join();

class Chat extends MemoryRows {
  /** The current messages by their seqs. */
  readonly log = new Map<number, NewMessage>();
  calls = 0;
  #facts = 0;

  constructor(config: Partial<Policy> = SUMMARY) {
    super();
    this.run(put({ tokenBudget: BUDGET, policy: policy(config) }));
  }

  fact(): string {
    return `F${++this.#facts}`;
  }

  say(role: string, tokens = 100): NewMessage {
    const facts = Array.from({ length: Math.ceil(tokens / 100) }, () => this.fact());
    return message(role, [text(facts.join(' and so on'.repeat(30) + ' '))], { each: tokens });
  }

  /** The parts of an answer of the AI SDK. */
  steps(count: number): fixture.Part[] {
    return Array.from({ length: count }, () => [{ type: 'step-start' }, text(this.fact())]).flat();
  }

  add(...messages: NewMessage[]): void {
    for (const [i, each] of messages.entries()) this.log.set(this.head.lastSeq + 1 + i, each);
    this.must(append(messages));
  }

  turns(count: number): this {
    for (let i = 0; i < count; i++)
      for (const role of ['user', 'assistant']) this.add(this.say(role));
    return this;
  }

  must(command: Command): void {
    assert.equal(codeOf(this.run(command).reply), 'ok');
  }

  piece(tokens: number | null = null): Piece | null {
    const target = { rows: this, context: 'c', header: this.head, config: this.config('c')! };
    return JSON.parse(String(pieceAnswer(target, { tokens, keepRatio: 0.3, shorten: true })));
  }

  store({ range, messages }: Piece): boolean {
    const facts = text(factsIn(JSON.stringify(messages)).join(' '));
    const summary = messages.length === 0 ? null : message('user', [facts], { each: 150 });
    const { reply } = this.run({ type: 'summarise', context: 'c', ...range, message: summary });
    this.calls++;
    return reply.ok && reply.type === 'summarise' && reply.isStored;
  }

  summarise(tokens: number | null = null): this {
    for (let left = 1000, piece; (piece = this.piece(tokens)) !== null; left--) {
      assert.ok(this.store(piece) && left > 0, JSON.stringify(piece.range));
    }
    return this;
  }

  get facts(): string[] {
    return factsIn([...this.log.values()].map(({ partsText }) => fixture.textOf(partsText)).join());
  }

  get known(): string[] {
    return factsIn(textOf(this.window(null, true)));
  }

  /** Number of changes of the prompt's beginning. */
  get changes(): number {
    const versions = Array.from({ length: this.head.version }, (_, i) =>
      windowAt(this, 'c', i + 1),
    );
    return new Set(versions.map((view) => Object(view).window.stableSinceVersion)).size - 1;
  }
}

test('a summary that is written in time enters with the cut, and costs no version', () => {
  const chat = new Chat();
  chat.add(chat.say('system'));
  for (let i = 0; i < 100; i++) {
    chat.add(chat.say(i % 2 ? 'assistant' : 'user', 60));
    assert.deepEqual(chat.known, chat.facts);
    chat.summarise();
  }
  assert.equal(chat.head.version, 101);
  assert.ok(chat.changes > 5 && chat.calls <= chat.changes + 1, `${chat.calls} ${chat.changes}`);
  const [prompt, summary] = chat.window().elements;
  assert.deepEqual([prompt?.seq, summary?.source], [1, 'replacement']);
});

test('by default a summary may take a fifth of the budget, and at most 4000 tokens', () => {
  const sizes = [10_000, 100_000].map((tokenBudget) => {
    const chat = new Chat();
    chat.must(put({ tokenBudget }));
    for (let i = 0; i < 12; i++) {
      chat.add(message(i % 2 ? 'assistant' : 'user', [text()], { each: tokenBudget / 10 }));
    }
    return chat.piece()?.summaryTokens;
  });
  assert.deepEqual(sizes, [2000, 4000]);
});

test('without a model, windows are those of last_n, and needs_compaction tells of the gap', () => {
  const [chat, plain] = [new Chat().turns(30), new Chat({}).turns(30)];
  assert.equal(chat.shown(), plain.shown());
  const { events } = plain.run(put({ policy: policy(SUMMARY) }));
  assert.ok(events.some((event) => event.type === 'context' && event.compactionTriggered));
  for (const each of [chat, plain]) {
    const { updatedAt, version } = each.head;
    assert.deepEqual(each.summarise(500).known, each.facts);
    assert.deepEqual([each.head.updatedAt, each.head.version], [updatedAt, version + 1]);
    assert.equal(each.head.summary?.isBehind, false);
  }
  assert.throws(() => new Chat({}).piece(), /Set the policy summary or manual/);
});

test('a huge message and the steps of one answer are summarised in pieces of the given size', () => {
  const chat = new Chat();
  chat.add(chat.say('user', 20_000), chat.say('user'));
  chat.add(message('assistant', chat.steps(100), { each: 50 }));
  const sizes: number[] = [];
  for (let piece; (piece = chat.piece(1000)) !== null; chat.store(piece)) {
    sizes.push(JSON.stringify(piece.messages.filter(({ seq }) => seq)).length);
  }
  assert.ok(sizes.length > 25 && Math.max(...sizes) < 4000, sizes.join());
  assert.deepEqual(chat.known, chat.facts);
});

test('no piece of a huge answer has its thinking', () => {
  const chat = new Chat();
  const answer = `${'Secret. '.repeat(2000)}\n</think>\n${'Public. '.repeat(2000)}`;
  chat.add(chat.say('user'), message('assistant', [text(answer)], { each: 8000 }));
  chat.add(...Array.from({ length: 30 }, () => chat.say('user')));
  let shown = '';
  for (let piece; (piece = chat.piece(1000)) !== null; chat.store(piece)) shown += piece.transcript;
  assert.equal(shown.includes('Secret'), false);
  assert.equal(shown.match(/Public/g)?.length, 2000);
});

test('an answer that grows, new metadata and a new system prompt keep the summary', () => {
  const chat = new Chat();
  const steps = chat.steps(30);
  const question = chat.say('user');
  chat.add(chat.say('system'), question, message('assistant', steps, { each: 50 }));
  const { summary } = chat.summarise().head.window;
  assert.ok(summary && summary.end.part > 0);
  chat.must(edit(1, chat.say('system')));
  chat.must(edit(2, { ...question, metadataText: Buffer.from('{"vote":1}') }));
  chat.must(edit(3, message('assistant', [...steps, ...chat.steps(1)], { each: 50 })));
  assert.deepEqual(chat.head.window.summary, summary);
  chat.must(edit(3, message('assistant', steps.slice(2), { each: 50 })));
  assert.equal(chat.head.window.summary, undefined);
});

test('an answer that grows step by step loses no fact, and is not cut at each step', () => {
  for (const config of [SUMMARY, { strategy: 'manual' } as const]) {
    const chat = new Chat(config);
    const steps = chat.steps(1);
    chat.add(chat.say('user'), message('assistant', steps, { each: 50 }));
    const starts = new Set<number | undefined>();
    for (let i = 0; i < 60; i++) {
      steps.push(...chat.steps(1));
      chat.log.set(2, message('assistant', steps, { each: 50 }));
      chat.must(edit(2, chat.log.get(2) ?? null));
      assert.deepEqual(chat.summarise().known, chat.facts);
      assert.ok(chat.head.window.tokens <= BUDGET, `${chat.head.window.tokens}`);
      starts.add(chat.head.window.reduced?.[0]?.stepsLeft);
    }
    checkSums(chat, config.strategy ?? '');
    assert.ok(starts.size <= 20 && chat.calls <= 40, `${starts.size} cuts, ${chat.calls} calls`);
  }
});

test('after an edit, the work begins at the last summary before it', () => {
  const chat = new Chat();
  for (let i = 0; i < 40; i++) chat.turns(1).summarise();
  chat.must(edit(60, null));
  const from = chat.piece()?.range.from.seq ?? 0;
  assert.ok(from > 50 && from <= 60, `${from}`);
  const states = explained(chat).messages.map(({ state }) => state);
  assert.deepEqual([states.lastIndexOf('summarised') + 2, states[from - 1]], [from, 'dropped']);
});

test('a piece is refused after an edit of its messages or a compaction, and a repeat is none', () => {
  for (const [command, isStored] of [
    [edit(2, null), false],
    [compact([]), false],
    [CLEAR, false],
    [edit(40, null), true],
  ] as const) {
    const chat = new Chat().turns(20);
    const piece = chat.piece(1000) ?? assert.fail();
    chat.must(command);
    assert.deepEqual([chat.store(piece), chat.store(piece)], [isStored, isStored]);
  }
});

test('a text that comes after the erasure of its message stays out of the log', async () => {
  const chat = new Chat().turns(20);
  const { range } = chat.piece() ?? assert.fail();
  chat.must(edit(2, null, { erase: true }));
  await erase(chat);
  const late = { type: 'summarise', context: 'c', ...range, message: chat.say('user') } as const;
  const reply = screen(chat, encodeCommand(late, LIFE_FORMAT));
  assert.deepEqual(reply, { ok: true, type: 'summarise', isStored: false });
});

test('a vote keeps the summary, and a piece that is being written', () => {
  const chat = new Chat().turns(20);
  const piece = chat.piece() ?? assert.fail();
  chat.must(patch(2, '{"vote":"up"}'));
  assert.ok(chat.store(piece));
  const { window } = chat.summarise().head;
  for (const seq of [2, 40]) chat.must(patch(seq, '{"vote":"down"}'));
  assert.ok(window.summary);
  assert.deepEqual(chat.head.window, window);
});

test('under last_n, a summary stays until a smaller budget has no space for it', () => {
  const chat = new Chat().turns(20).summarise();
  chat.must(put({ policy: policy({}) }));
  assert.match(chat.turns(20).shown(), /^r/);
  chat.must(put({ tokenBudget: 200 }));
  for (let i = 0; i < 5; i++) chat.add(chat.say('user', 10), chat.say('assistant', 10));
  assert.equal(chat.shown(), '81,82,83,84,85,86,87,88,89,90');
  checkSums(chat, 'without the summary');
});

test('a restore keeps the summary and the text that waits, and is refused without either', () => {
  const saved = new Chat().turns(20).summarise().turns(20);
  saved.store(saved.piece(500) ?? assert.fail());
  const chat = new Chat();
  chat.stored.clear();
  for (const lost of ['summary', 'replacement']) {
    const rows = rowsOf(saved).filter(({ table }) => table !== lost);
    assert.equal(codeOf(chat.run(stepOf(saved, { rows })).reply), 'invalid_command');
  }
  chat.must(stepOf(saved));
  assert.deepEqual([chat.known, chat.piece()?.messages], [saved.known, saved.piece()?.messages]);
  assert.deepEqual(chat.summarise().known, saved.facts);
});

test("the first summary takes in a client's replacement, whose system prompt stays", () => {
  const chat = new Chat({ strategy: 'manual' }).turns(3);
  const [prompt, older] = [chat.say('system'), chat.say('user')];
  chat.must(compact([prompt, older], { keepFromSeq: 5 }));
  chat.turns(6).summarise();
  assert.match(chat.shown(), /^r0,r\d+,13,14,15,16,17,18$/);
  assert.deepEqual(
    chat.known,
    [...chat.facts.filter((fact) => Number(fact.slice(1)) > 4), 'F7', 'F8'].toSorted(),
  );
});

function isPlainText(chat: Chat, seq = 0): boolean {
  return chat.log.get(seq)?.parts[0]?.callId === '';
}

/** One random change, and the facts that it erases. */
function change(chat: Chat, pick: (below: number) => number): string[] {
  const seqs = [...chat.log.keys()];
  const seq = seqs[pick(2) ? pick(seqs.length) : seqs.length - 1 - pick(3)];
  const kind = seq === undefined ? 0 : pick(24);
  const before = chat.facts;
  const erases = pick(2) === 0;
  const isText = isPlainText(chat, seq);
  const erased = () => (erases ? before.filter((fact) => !chat.facts.includes(fact)) : []);
  if (seq === undefined || kind < 12) {
    const role = ['user', 'assistant'][pick(2)] ?? '';
    chat.add(chat.say(role, [30, 100, 300, 300, 3000][pick(5)]));
  } else if (kind < 14) chat.add(message('assistant', chat.steps(1 + pick(20)), { each: 40 }));
  else if (kind < 17) {
    const id = chat.fact();
    chat.add(fixture.assistant(fixture.call(id)), fixture.tool(id));
  } else if (kind < 19 && isText) {
    chat.log.set(seq, chat.say(pick(5) ? 'user' : 'system'));
    chat.must(edit(seq, chat.log.get(seq) ?? null));
  } else if (kind < 21 && isText) {
    chat.log.delete(seq);
    chat.must(edit(seq, null, { erase: erases }));
    return erased();
  } else if (kind < 23) {
    for (const later of seqs) if (later > seq) chat.log.delete(later);
    chat.must(erases ? append([], { rewindTo: seq, erase: true }) : rewind(seq));
    return erased();
  } else chat.must(put({ tokenBudget: BUDGET * (1 + pick(3)) }));
  return [];
}

for (const [name, config] of Object.entries({
  summary: SUMMARY,
  'summary without pin': { ...SUMMARY, pin: false },
  manual: { strategy: 'manual' } as const,
})) {
  test(`${name}: under random edits, no window has a stale fact, and none stays lost`, async () => {
    for (let round = 0; round < 2 * ROUNDS; round++) {
      const random = seededRandom(SEED * 1000 + round);
      const pick = (below: number): number => Math.floor(random() * below);
      const chat = new Chat(config);
      const hasPrompt = round % 2 === 0 && config.strategy === 'summary' && !('pin' in config);
      if (hasPrompt) chat.add(chat.say('system'));
      chat.add(chat.say('user'));
      const past = new Map<number, string>();
      let held: Piece | null = null;
      for (let step = 0; step < 80; step++) {
        const why = `round ${round}, step ${step}`;
        const erased = change(chat, pick);
        if (held !== null && pick(2)) chat.store(held);
        if (pick(2)) held = chat.piece([200, 1000, 9000][pick(3)]);
        if (chat.head.erasing) {
          await erase(chat);
          past.clear();
          const kept = factsIn(
            [...chat.stored.values()].map((row) => fixture.textOf(row)).join(' '),
          );
          assert.deepEqual(
            erased.filter((fact) => kept.includes(fact)),
            [],
            why,
          );
        }
        const { facts } = chat;
        assert.deepEqual(
          chat.known.filter((fact) => !facts.includes(fact)),
          [],
          why,
        );
        checkSums(chat, why);
        assertRendered(chat, why);
        if (!past.has(chat.head.version)) past.set(chat.head.version, chat.shown());
        if (step % 20 !== 19) continue;
        const copy = new Chat();
        copy.stored.clear();
        fork(chat, copy, { size: 7 });
        checkSums(copy, why);
        assert.deepEqual(copy.known, chat.known, why);
        for (const each of [chat, copy]) {
          const { known } = each.summarise(1000);
          const lost = facts.filter((fact) => !known.includes(fact));
          // Without `pin`, the system prompt leaves as under last_n.
          if (each.head.leadingSeq === 0 || !('pin' in config)) assert.deepEqual(lost, [], why);
          assert.equal(each.head.summary?.isBehind ?? false, false, why);
        }
      }
      for (const [version, shown] of past) {
        const view = windowAt(chat, 'c', version);
        assert.ok(view !== null && !('code' in view));
        assert.equal(
          fixture.namesOf(projectView(chat, 'c', view, { budgetTokens: null, full: true })),
          shown,
        );
      }
    }
  });
}

/** The cached way of rendering a window has its own order and segments. */
function assertRendered(chat: Chat, why: string): void {
  const view = windowNow(chat, 'c') ?? assert.fail();
  if (!isWholeWindow(view, { budgetTokens: null, full: false })) return;
  const whole = new RenderCache().window(chat, 'c', view, null, null, NO_DIALECT) ?? assert.fail();
  const { messages } = JSON.parse(`{${Buffer.concat(whole.members)}}`);
  const { elements, segments } = chat.window();
  const seqs = messages.map(({ seq = 0 }) => seq);
  assert.deepEqual([seqs, whole.segments], [elements.map(({ seq }) => seq), segments], why);
}
