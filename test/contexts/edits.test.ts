/** Conversations whose earlier messages change, held against a list of messages. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { append, assistant, call, codeOf, compact, created, MemoryRows, message, policy, projected, put, reasoning, result, system, text, textOf, tool, user } from '../support/contexts-fixture.ts';
import { Log, checkWindow, current, edit, edits, patch, rewind, runRestoring, withId } from './models/edits.ts';
import { conversations, converse } from './models/conversation.ts';
import { CachingRows, answered, explainedBothWays } from './models/windows.ts';
import { decodeMessageRow, rowLinks, windowAt, windowNow, type NewMessage } from '../../src/contexts/index.ts';
import { versionOfSeq } from '../../src/contexts/records/window-history.ts';
import { ROUNDS } from '../support/seed.ts';

const encoder = new TextEncoder();

describe('generated edits', () => {
  it('leave the messages that a list would have, true sums, and every earlier window as it was', async () => {
    await fc.assert(
      fc.property(edits, fc.nat(300), (given, budget) => {
        const rows = new MemoryRows();
        const log = new Log();
        rows.run(put({ tokenBudget: 300, policy: policy({ limit: 12 }) }));
        const queries = [{ budgetTokens: null, full: false }, { budgetTokens: budget, full: false }, { budgetTokens: null, full: true }];
        const lived = new Map<number, { answers: unknown[]; window: unknown }>();
        for (const [i, command] of given.entries()) {
          const why = `after command ${i}, ${command.type}`;
          const before = rows.head;
          const { reply } = rows.run(command);
          const isDone = log.take(command);
          if (command.type === 'append' || command.type === 'edit') assert.equal(reply.ok, isDone, `${why}: ${codeOf(reply)}`);
          if (!reply.ok) assert.deepEqual(rows.head, before, `${why}: refused`);
          assert.deepEqual(current(rows), log.messages.map(({ seq }) => seq), why);
          for (const { seq, content } of log.messages) {
            const row = decodeMessageRow(rows.get('message', 'c', seq) ?? assert.fail(`${why}: ${seq} is missing`)) ?? assert.fail();
            assert.equal(textOf(row.bytes, row.roleStart, row.partsEnd), content, why);
            assert.equal(versionOfSeq(rows, 'c', seq), row.version, why);
          }
          checkWindow(rows, why);
          lived.set(rows.head.version, { answers: queries.map((query) => answered(rows.window(query.budgetTokens, query.full))), window: rows.head.window });
        }
        for (const [version, then] of lived) {
          const view = windowAt(rows, 'c', version);
          assert.ok(view !== null && !('code' in view), `version ${version} has no window`);
          assert.deepEqual(view.window, then.window, `the stored window at ${version}`);
          for (const [i, query] of queries.entries()) assert.deepEqual(answered(projected(rows, 'c', view, query)), then.answers[i], `version ${version}, query ${i}`);
          if (version === rows.head.version) explainedBothWays(rows, view, { budgetTokens: budget, full: false });
        }
      }),
      { numRuns: 8 * ROUNDS },
    );
  });
});

describe('generated votes', () => {
  it('change no window, neither at once nor after later commands', async () => {
    await fc.assert(
      fc.property(edits, fc.iterator(fc.nat(20), { minLength: Infinity }), (given, seqs) => {
        const [plain, voted] = [created({ tokenBudget: 300, policy: policy({ limit: 12 }) }), created({ tokenBudget: 300, policy: policy({ limit: 12 }) })];
        const seen = (rows: MemoryRows): unknown => [rows.shown(), rows.head.window.tokens];
        for (const [i, command] of given.entries()) {
          for (const rows of [plain, voted]) rows.run(command);
          const { window } = voted.head;
          voted.run(patch(seqs.next().value ?? assert.fail(), `{"vote":${i}}`));
          assert.deepEqual(voted.head.window, window);
          assert.deepEqual(seen(voted), seen(plain), `after command ${i}`);
          checkWindow(voted, `after command ${i}`);
        }
      }),
      { numRuns: 8 * ROUNDS },
    );
  });

  it('are refused unless the patch is one JSON object of bounded depth', () => {
    const rows = created({}, [user()]);
    for (const json of ['', '[]', '{"a":', '{"a":x}', `${'{"a":'.repeat(9000)}1${'}'.repeat(9000)}`]) assert.equal(codeOf(rows.run(patch(1, json)).reply), 'invalid_command');
  });
});

describe('generated conversations', () => {
  it('of all operations give the messages, windows and streams that lists would have', async () => {
    const counts = new Map<string, number>();
    await fc.assert(
      fc.property(conversations, fc.nat(300), (steps, budget) => converse(steps, budget, counts)),
      { numRuns: 8 },
    );
    for (const type of ['append', 'edit', 'compact', 'put', 'usage', 'clear', 'clean', 'undo', 'fork', 'draft_open', 'draft_add', 'draft_finish', 'draft_end', 'refused']) assert.ok(counts.has(type), type);
  });
});

describe('generated rewinds', () => {
  it('to any message leave true sums and whole pairs', async () => {
    await fc.assert(
      fc.property(edits, (given) => {
        const rows = created({ tokenBudget: 300, policy: policy({ limit: 12 }) });
        for (const command of given) rows.run(command);
        for (let to = 0; to <= rows.head.lastSeq; to++) {
          const copy = new MemoryRows();
          for (const [key, value] of rows.stored) copy.stored.set(key, value);
          copy.run(rewind(to));
          checkWindow(copy, `rewind to ${to}`);
        }
      }),
      { numRuns: 8 * ROUNDS },
    );
  });
});

describe('generated edits on other replicas', () => {
  it('give the same bytes, whatever is cached', async () => {
    await fc.assert(
      fc.property(edits, (given) => {
        const one = new MemoryRows();
        const others = [new CachingRows(), new CachingRows(0), new CachingRows(2200)];
        for (const command of [put({ tokenBudget: 300, policy: policy({ limit: 12 }) }), ...given]) {
          one.run(command);
          for (const other of others) other.run(command);
        }
        for (const other of others) assert.deepEqual(other.stored, one.stored);
      }),
      { numRuns: 8 * ROUNDS },
    );
  });
});

describe('edits', () => {
  const started = (...messages: NewMessage[]): MemoryRows => {
    const rows = created();
    if (messages.length > 0) rows.run(append(messages));
    return rows;
  };

  it('a rewind brings back the window of that moment, compactions included', () => {
    const rows = started(system(), user(), assistant(), user());
    rows.run(compact([user(3)], { keepFromSeq: 4 }));
    rows.run(append([assistant()]));
    assert.equal(rows.shown(), 'r0,4,5');
    rows.run(compact([user(2)]));
    assert.equal(rows.shown(), 'r0');
    const { reply } = rows.run(rewind(4, [assistant()]));
    assert.deepEqual(reply, { ok: true, type: 'append', firstSeq: 6, firstVersion: 9, tokens: [10], replayed: false });
    assert.equal(rows.shown(), 'r0,4,6');
  });

  it('folded explanations name the cut that removed a message last, where a rewind brought back only part of a cut', () => {
    const rows = started(assistant(call('a')), user(), user());
    rows.run(compact([], { keepFromSeq: 2 }));
    rows.run(append([user()]));
    rows.run(compact([]));
    // A result does not return without its call.
    rows.run(edit(2, tool('a')));
    rows.run(rewind(3));
    assert.equal(rows.shown(), '3');
    rows.run(compact([user()]));
    const { messages } = explainedBothWays(rows, windowNow(rows, 'c') ?? assert.fail(), { budgetTokens: null, full: false });
    assert.deepEqual(messages.map(({ at_version }) => at_version), [4, 6, 9]);
  });

  it('a rewind to 0 clears the conversation, and a new opening is pinned', () => {
    const rows = started(system(), user(), assistant());
    rows.run(rewind(0));
    assert.deepEqual([rows.shown(), rows.head.version, rows.head.removedCount], ['', 4, 3]);
    rows.run(append([system(), user()]));
    assert.deepEqual([rows.shown(), rows.head.leadingSeq], ['4,5', 4]);
  });

  it('a rewind to 0 also clears a summary that is older than every message; other rewinds keep it', () => {
    const rows = started();
    rows.run(compact([user()]));
    rows.run(append([user(), assistant()]));
    rows.run(rewind(1));
    assert.equal(rows.shown(), 'r0,1');
    rows.run(rewind(0));
    assert.equal(rows.shown(), '');
  });

  it('a rewind to a message that only the archive has brings back the window of that moment, once its messages are restored', () => {
    const [rows, whole] = [new MemoryRows(), new MemoryRows()];
    for (const each of [rows, whole]) {
      each.run(put({ policy: policy({ limit: 10 }) }));
      for (let i = 0; i < 50; i++) each.run(append([i === 0 ? system() : user()]));
    }
    const { lastSeq, version, configRevision } = rows.head;
    rows.run({ type: 'ack_archived', context: 'c', acks: [{ context: 'c', upto: lastSeq, version, configRevision }], tailKeep: 5 });
    runRestoring(rows, whole, rewind(20, [user()]));
    whole.run(rewind(20, [user()]));
    assert.deepEqual([rows.shown(), rows.head.window], [whole.shown(), whole.head.window]);
    assert.match(rows.shown(), /^1,.*,20,51$/);
  });

  it('a call whose result was taken back is answered by the next one', () => {
    const rows = started(user(), assistant(call('a')), tool('a'), assistant());
    rows.run(rewind(2, [tool('a')]));
    assert.equal(rows.shown(), '1,2,5');
    const row = decodeMessageRow(rows.get('message', 'c', 5) ?? assert.fail()) ?? assert.fail();
    assert.deepEqual(rowLinks(row), [{ part: 0, target: 2, targetPart: 0 }]);
  });

  it('results leave the window with the call that is removed', () => {
    const rows = started(user(), assistant(call('a')), tool('a'), assistant());
    rows.run(edit(2, null));
    assert.equal(rows.shown(), '1,4');
    assert.deepEqual(current(rows), [1, 3, 4]);
  });

  it('a call that is kept by an edit keeps its result', () => {
    const rows = started(user(), assistant(call('a')), tool('a'));
    rows.run(edit(2, assistant(text('Let me look.'), call('a'))));
    assert.equal(rows.shown(), '1,2,3');
    rows.run(edit(2, assistant(text('Never mind.'))));
    assert.equal(rows.shown(), '1,2');
  });

  it('a window within a budget keeps a summary’s call with its results, also with one that an edit has added before the others', () => {
    const rows = started();
    rows.run(compact([assistant(call('a'))]));
    rows.run(append([user(), tool('a'), user(20), user(20)]));
    rows.run(edit(1, tool('a')));
    rows.run(append([user(50)]));
    assert.equal(rows.shown(85), 'r0,1,2,5');
    rows.run(edit(1, message('tool', [text(), result('a')])));
    assert.equal(rows.shown(95), 'r0,1,2,5');
  });

  it('results stay with a message whose call an edit took out, however little of the window is read', () => {
    const said = message('tool', [result('a'), text()]);
    const rows = started(user(), user(), assistant(call('a')), said, said);
    rows.run(edit(3, assistant(text('Never mind.'))));
    assert.deepEqual([rows.shown(), rows.shown(1)], ['1,2,3,4,5', '2,3,4,5']);
    rows.run(put({ policy: policy({ limit: 1 }) }));
    rows.run(edit(1, user(20)));
    rows.run(edit(3, assistant(call('a'))));
    checkWindow(rows, 'the call is back');
  });

  it('a result that skip_parts took out stays out when an edit takes out its call', () => {
    const rows = created({ tokenBudget: 60, policy: policy({ strategy: 'skip_parts', skipKinds: ['tool'] }) });
    rows.run(append([assistant(call('a'), text()), assistant(result('a'), text()), user()]));
    assert.equal(rows.shown(), '1[1],2[1],3');
    rows.run(edit(1, user(20)));
    assert.equal(rows.shown(), '1,2[1],3');
  });

  it('an edit that ends the opening counts what skip_parts then leaves of it', () => {
    const rows = created({ tokenBudget: 100, policy: policy({ strategy: 'skip_parts', limit: 10, skipKinds: ['reasoning'], targetRatio: 0.5 }) });
    rows.run(append([system(), message('system', [text(), reasoning]), user()]));
    rows.run(append([user(), user(), user(20)]));
    rows.run(edit(1, user()));
    checkWindow(rows, 'after the edit');
  });

  it('refuse what is not there', () => {
    const rows = started(withId('m1', user()), withId('m2', user()));
    assert.deepEqual(
      [edit(9, null), edit(0, null, { id: 'm9' }), edit(1, null, { ifVersion: 1 }), rewind(9), append([withId('m1', user())]), edit(1, withId('m2', user()))].map((command) => codeOf(rows.run(command).reply)),
      ['message_not_found', 'message_not_found', 'conflict', 'message_not_found', 'message_exists', 'message_exists'],
    );
    rows.run(append([user()]));
    assert.equal(codeOf(rows.run(edit(0, null)).reply), 'message_not_found', 'no id names no message, also where one has none');
    assert.equal(codeOf(rows.run(edit(0, null, { id: 'm1' })).reply), 'ok');
    assert.equal(codeOf(rows.run(append([withId('m1', user())])).reply), 'ok');
    assert.equal(codeOf(rows.run(append([{ ...user(), parts: [], partsText: encoder.encode('[]') }, assistant(result('x'))])).reply), 'ok');
  });

  it('write nothing where the content is the same', () => {
    const rows = created();
    const conversation = ['a', 'b', 'c'].map((id) => withId(id, user()));
    rows.run(append(conversation, { upsert: true }));
    const { version } = rows.head;
    const changed = withId('b', assistant());
    const outcome = rows.run(append([conversation[0] ?? assert.fail(), changed, conversation[2] ?? assert.fail(), withId('d', user())], { upsert: true }));
    assert.deepEqual(outcome.reply, { ok: true, type: 'append', firstSeq: 4, firstVersion: version + 1, tokens: [10, 10, 10, 10], replayed: false, seqs: [1, 2, 3, 4], versions: [1, version + 1, 3, version + 2] });
    assert.deepEqual(outcome.events.map(({ type }) => type), ['message_replaced', 'message', 'context']);
    assert.deepEqual(rows.run(edit(2, changed)).reply, { ok: true, type: 'edit', seq: 2, version: version + 2, tokens: 10 });
    assert.equal(rows.head.version, version + 2);
  });
});

it('an upsert reads a stored row through as many calls after many edits as after few', (t) => {
  const { stackTraceLimit } = Error;
  t.after(() => (Error.stackTraceLimit = stackTraceLimit));
  Error.stackTraceLimit = Infinity;
  const deepestRead = (count: number): number => {
    const saying = (words: string) => Array.from({ length: count }, (_, i) => withId(`m${i}`, message('user', [text(words)])));
    const rows = created({}, saying('before'));
    const get = rows.get.bind(rows);
    let deepest = 0;
    rows.get = (...name) => {
      deepest = Math.max(deepest, new Error().stack?.split('\n').length ?? 0);
      return get(...name);
    };
    assert.equal(codeOf(rows.run(append(saying('after'), { upsert: true })).reply), 'ok');
    return deepest;
  };
  assert.equal(deepestRead(60), deepestRead(6));
});
