/** After a cut, a cached window for OpenAI copies the exchanges that it keeps. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { ArchivePages } from '../../archiver/index.ts';
import type { NewMessage } from '../../src/contexts/index.ts';
import type { WindowQuery } from '../../src/queries/index.ts';
import { RenderCache } from '../../src/reads/render-cache.ts';
import { read } from '../../src/reads/replica-reads.ts';
import { ContextCache } from '../../src/replication/context-cache.ts';
import {
  append,
  assistant,
  call,
  codeOf,
  compact,
  created,
  message,
  policy,
  system,
  text,
  tool,
} from '../support/contexts-fixture.ts';
import { CURIOSITIES, properTurn } from './histories.ts';

const QUERY: WindowQuery = {
  budgetTokens: null,
  full: false,
  ifVersion: null,
  atVersion: null,
  provider: 'openai',
  ifNoneMatch: null,
};

class Conversation {
  readonly rows;
  readonly #cache = new RenderCache(new ContextCache());
  #stampMs = 1_700_000_000_000;

  constructor(limit: number, targetRatio: number) {
    this.rows = created({ tokenBudget: 1_000_000, policy: policy({ limit, targetRatio }) }, [
      system(),
    ]);
  }

  append(messages: readonly NewMessage[]): void {
    this.#stampMs += 1;
    this.rows.run(append(messages), this.#stampMs);
  }

  window(cache = this.#cache): string {
    const sources = { fetched: new ArchivePages(), cache };
    return read(this.rows, 'c', { verb: 'window', query: QUERY }, sources).body.toString();
  }

  /** Appends a question, checks the window, and appends the answer. Returns how many messages the window read. */
  turn(answer: readonly NewMessage[]): number {
    this.append([message('user', [text(`question ${this.rows.head.lastSeq}`)])]);
    const expected = this.window(new RenderCache());
    this.rows.reads.clear();
    assert.equal(this.window(), expected);
    const reads = this.rows.reads.get('message') ?? 0;
    this.append(answer);
    return reads;
  }
}

function search(id: string): NewMessage[] {
  return [assistant(call(id)), tool(id), assistant(text(`found ${id}`))];
}

/** The answer in turn `n`. */
type Answer = (n: number) => readonly NewMessage[];

const unusual: fc.Arbitrary<Answer> = fc.oneof(
  fc.nat(12).map(
    (back): Answer =>
      (n) =>
        search(`c${n - back}`),
  ),
  fc.nat(12).map((back): Answer => (n) => [tool(`c${n - back}`)]),
  fc.constant<Answer>((n) => [assistant(call(`c${n}`))]),
  fc.constant<Answer>(() => [system()]),
  properTurn.map(
    (messages): Answer =>
      () =>
        messages,
  ),
  fc
    .tuple(fc.constantFrom('user', 'assistant', 'tool'), fc.constantFrom(...CURIOSITIES))
    .map(([role, part]): Answer => () => [message(role, [part])]),
);

describe('exchanges that a cut keeps', () => {
  it('are not read again, however many cuts they outlast', () => {
    const conversation = new Conversation(60, 0.8);
    const reads = Array.from({ length: 40 }, (_, n) => conversation.turn(search(`c${n}`)));
    assert.ok(conversation.rows.head.window.firstSeq > 60);
    // The system prompt, the rest of the exchange that was cut, the newest settled one, and the new messages.
    assert.ok(Math.max(...reads) <= 1 + 3 + 4 + 5, reads.join(' '));
  });

  const cases: Record<string, Answer> = {
    'an id is used again': (n) => search(`c${n % 5}`),
    'an id of a copied call is used again': (n) => search(`c${n === 14 ? 10 : n}`),
    'a result comes late': (n) =>
      n === 14 ? [tool('c10')] : search(`c${n}`).filter((_, i) => n !== 10 || i !== 1),
  };
  for (const [name, answerOf] of Object.entries(cases)) {
    it(`are rendered again if ${name}`, () => {
      const conversation = new Conversation(32, 0.8);
      for (let n = 0; n < 24; n++) conversation.turn(answerOf(n));
    });
  }

  it('follow a replacement, which may take their ids', () => {
    for (const id of ['other', 'c3']) {
      const conversation = new Conversation(100, 0.8);
      for (let n = 0; n < 8; n++) conversation.turn(search(`c${n}`));
      const { reply } = conversation.rows.run(compact(search(id), { keepFromSeq: 10 }));
      assert.equal(codeOf(reply), 'ok');
      assert.equal(conversation.turn([assistant()]) < 20, id === 'other');
    }
  });

  it('give the window that the rows give, whatever precedes or follows them', async () => {
    const answer = fc.oneof(
      { weight: 6, arbitrary: fc.constant<Answer>((n) => search(`c${n}`)) },
      unusual,
    );
    const answers = fc.array(answer, { minLength: 24, maxLength: 24 });
    const property = fc.property(answers, fc.integer({ min: 16, max: 40 }), (all, limit) => {
      const conversation = new Conversation(limit, 0.8);
      for (const [n, answerOf] of all.entries()) conversation.turn(answerOf(n));
    });
    await fc.assert(property, { numRuns: 8 });
  });
});
