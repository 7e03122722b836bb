/** The largest commands that add, change or take back messages. */
import assert from 'node:assert/strict';
import {
  ERASURES_MAX,
  KEPT_MAX,
  listDrafts,
  logPointAt,
  PIECE_BYTES,
  POLICY_LIMIT_MAX,
} from '../../../src/contexts/index.ts';
import { BODY_VALUES_MAX } from '../../../src/ingest/value-counter.ts';
import {
  BODY_BYTES_DEFAULT,
  CALLS_MAX,
  MESSAGES_MAX,
  PARTS_MAX,
} from '../../../src/messages/message-limits.ts';
import { CHAT, EDITED, LAST_N, LONGEST_WINDOWS, MANUAL, OFTEN_CUT } from './conversations.ts';
import { THINNED, ROOM, SKIP_PARTS, SUMMARY, WHOLE } from './conversations.ts';
import { append, appendOf, assistant, beginCall, BUDGET_MAX, call } from './requests.ts';
import { described, edit, endCall, fill, keyOf, LARGEST_MESSAGES } from './requests.ts';
import { largestText, MESSAGE_BYTES, NO_BYTES, one, OPEN_DRAFTS } from './requests.ts';
import { openDraft, originOf, policyOf, prose, put, result, shaOf, text } from './requests.ts';
import { saveAgain, tool, turnMessage, user, type Append, type Json } from './requests.ts';
import { changingAll, searching, CONTEXT, on, times, type Case, type Stage } from './stage.ts';

/** Calls that may be open beside a turn. */
const CALLS_ASIDE = 256;

async function adds(stage: Stage, messages: readonly Json[], rest: Partial<Append> = {}) {
  const { lastSeq } = stage.header;
  await stage.measure(append(stage, messages, { idempotency: keyOf('key'), ...rest }));
  assert.equal(stage.header.lastSeq, lastSeq + messages.length);
}

function mostTurns(stage: Stage, output?: string): Json[] {
  return times(stage.most(MESSAGES_MAX), (i) => turnMessage(i, 'new', output));
}

/** Fills the window up to its limit, so that the next message causes a cut. */
export function fillWindow(stage: Stage): void {
  const room = stage.most(POLICY_LIMIT_MAX) - stage.header.window.count;
  fill(
    stage,
    times(room - (room % 4), (i) => turnMessage(i, 'more', prose(400))),
  );
}

async function cuts(stage: Stage): Promise<void> {
  const { cutCount } = stage.header;
  await adds(stage, mostTurns(stage));
  assert.ok(stage.header.cutCount > cutCount);
}

/** Stores the messages, and then saves them again as `change` makes them. */
async function upserts(stage: Stage, messages: Json[], change: (message: Json) => Json) {
  const named = messages.map((message, i) => ({ ...message, id: `saved${i}` }));
  fill(stage, named);
  const { version, lastSeq } = stage.header;
  await stage.measure(append(stage, named.map(change), { upsert: true }));
  assert.partialDeepStrictEqual(stage.header, { version: version + named.length, lastSeq });
}

function withMoreText(message: Json): Json {
  return { ...message, parts: [message['parts'], text('More.')].flat() };
}

/** One message with many calls, and a message for each result. */
export function oneStep(count: number): Json[] {
  const ids = times(count - 1, (i) => `parallel-${i}`);
  return [assistant(...ids.map(call)), ...ids.map((id) => tool(result(id)))];
}

async function rewinds(stage: Stage, rewindTo: number, erase = false): Promise<void> {
  const { removedCount } = stage.header;
  await adds(stage, [user(text())], { rewindTo, erase });
  assert.ok(stage.header.removedCount > removedCount);
}

/** The largest messages. They claim few tokens, so that all stay in the window. */
function fillLarge(stage: Stage, count: number): void {
  const large = described([{ ...assistant(text(prose(MESSAGE_BYTES - 1024))), token_count: 1 }]);
  for (let left = stage.most(count); left > 0; left--)
    stage.run({ type: 'append', ...appendOf(large) });
}

/** Tool steps whose results still run, each of the largest size and with so many JSON values. */
function runningSteps(count: number, values: number): Json[][] {
  const rows = times(Math.floor(values / 4), () => ({ a: [0] }));
  const log = '\n'.repeat((MESSAGE_BYTES - JSON.stringify(rows).length) / 2 - 1024);
  const running = (id: string) => ({ ...result(id), status: 'running', output: { rows, log } });
  return times(count, (i) => [
    assistant(call(`slow${i}`)),
    { ...tool(running(`slow${i}`)), token_count: 1 },
  ]);
}

export function attach(name: string, content: Uint8Array) {
  return { type: 'attach', sha: shaOf(name), bytes: content.length, piece: 0, content } as const;
}

/** Stores files, each with a message that links to it. Returns one message that links to all. */
function linksToFiles(stage: Stage) {
  const linking = (shas: readonly string[]) => {
    const urls = shas.map((sha) => `/v1/contexts/c/attachments/${sha}`);
    const messages = times(Math.ceil(urls.length / 100), (i) =>
      user(...urls.slice(100 * i, 100 * i + 100).map((url) => ({ type: 'image', url }))),
    );
    return { type: 'append', ...appendOf(described(messages, shas)) } as const;
  };
  const names = times(stage.most(PARTS_MAX), (i) => `file${i}`);
  for (let at = 0; at < names.length; at += 20) {
    const some = names.slice(at, at + 20);
    for (const name of some) stage.run(attach(name, new Uint8Array(16)));
    stage.run(linking(some.map(shaOf)));
  }
  return linking(names.map(shaOf));
}

/** Lets a turn store the newest messages again, each as a copy of the first of them. */
function storeCopies(stage: Stage): number {
  const count = stage.most(MESSAGES_MAX);
  fill(stage, [user(text())]);
  const seq = stage.header.lastSeq;
  const messages = described(times(count, () => user(text())));
  const copies = times(count, (index) => ({ index, seq }));
  stage.run(beginCall(stage, 'copying', { append: appendOf(messages), copies }));
  stage.run(endCall(stage, 'copying', {}));
  return seq;
}

export function openCallsAndDrafts(stage: Stage): void {
  for (let i = 0; i < stage.most(CALLS_ASIDE); i++) stage.run(beginCall(stage, `aside${i}`, null));
  for (let i = 0; i < stage.most(OPEN_DRAFTS); i++) stage.run(openDraft(stage, `draft${i}`));
}

/** Erases every other new message, until one more erasure is allowed. */
export function queueErasures(stage: Stage): void {
  const { lastSeq } = stage.header;
  const count = stage.most(ERASURES_MAX) - 1;
  fill(
    stage,
    times(2 * count + 1, () => user(text())),
  );
  for (let i = 1; i <= count; i++) stage.run(edit(lastSeq + 2 * i, null, true));
}

export const APPENDS: Case[] = [
  ...Object.entries(LARGEST_MESSAGES).map(([name, messagesOf]) =>
    on(CHAT, name, (stage) => adds(stage, messagesOf(stage))),
  ),
  on(WHOLE, 'most messages', (stage) => adds(stage, mostTurns(stage))),
  on(THINNED, 'most messages', (stage) => adds(stage, mostTurns(stage))),
  on(ROOM, 'most authors', (stage) =>
    adds(
      stage,
      times(stage.most(MESSAGES_MAX), (i) => ({ ...user(text()), author: `guest${i}` })),
    ),
  ),
  on(CHAT, 'most links to files', (stage) => stage.measure(linksToFiles(stage))),
  on(WHOLE, 'most late results', async (stage) => {
    const ids = times(stage.most(MESSAGES_MAX), (i) => `late-${i}`);
    const calls = (prefix: string) => ids.map((id) => assistant(call(prefix + id)));
    fill(stage, calls('gone'));
    stage.run({ type: 'compact', replacement: [], ifVersion: -1, keepFromSeq: 0, claim: null });
    fill(stage, calls('here'));
    await adds(
      stage,
      ids.map((id) => tool(result(`gone${id}`), result(`here${id}`))),
    );
    assert.equal(stage.header.window.count, 0);
  }),
  ...LONGEST_WINDOWS.map((conversation) =>
    on(conversation, 'a cut', (stage) => {
      fillWindow(stage);
      return cuts(stage);
    }),
  ),
  changingAll(
    on(WHOLE, 'the first cut after a change of policy', (stage) => {
      stage.run(
        put({ policy: policyOf({ strategy: 'skip_parts', skipKinds: ['tool'], limit: 4 }) }),
      );
      return cuts(stage);
    }),
  ),
  on(CHAT, 'a cut of results with most values, which are running', async (stage) => {
    const count = BODY_BYTES_DEFAULT / MESSAGE_BYTES;
    const steps = runningSteps(stage.most(count), BODY_VALUES_MAX / count - 100);
    stage.run(put({ policy: policyOf({ limit: 4 }) }));
    const { cutCount } = stage.header;
    await adds(stage, steps.flat());
    assert.ok(stage.header.keptSince !== undefined && stage.header.cutCount > cutCount);
  }),
  // The fewer ones just stay on the main thread.
  ...[5, 100]
    .map((count) =>
      on(WHOLE, `a cut of ${count} stored results with most values, which are running`, (stage) => {
        for (const step of runningSteps(stage.most(count), MESSAGE_BYTES / 3)) fill(stage, step);
        stage.run(put({ policy: policyOf({ limit: 4 }) }));
        return cuts(stage);
      }),
    )
    .map(changingAll),
  on(CHAT, 'a cut of large messages', (stage) => {
    stage.run(put({ policy: policyOf({ limit: POLICY_LIMIT_MAX }) }));
    fillLarge(stage, 400);
    stage.run(put({ policy: policyOf({ limit: 4 }) }));
    return cuts(stage);
  }),
  changingAll(
    on(OFTEN_CUT, 'a refill', async (stage) => {
      const policy = policyOf({ limit: stage.most(POLICY_LIMIT_MAX) });
      stage.run(put({ tokenBudget: BUDGET_MAX, policy }));
      await adds(stage, [user(text())]);
      assert.ok(stage.header.window.count > 5);
    }),
  ),

  on(CHAT, 'upsert of unchanged messages', async (stage) => {
    const messages = mostTurns(stage);
    fill(stage, messages);
    const { version } = stage.header;
    await stage.measure(append(stage, messages, { upsert: true }));
    assert.equal(stage.header.version, version);
  }),
  ...[WHOLE, LAST_N, SKIP_PARTS].map((conversation) =>
    on(conversation, 'upsert of most edits', (stage) =>
      upserts(stage, mostTurns(stage), withMoreText),
    ),
  ),
  on(WHOLE, 'upsert of most results of one step', (stage) =>
    upserts(stage, oneStep(stage.most(MESSAGES_MAX)), withMoreText),
  ),
  on(THINNED, 'upsert of the oldest messages', async (stage) => {
    const oldest = times(stage.length - 4, (i) => i).filter((i) => i % 4 !== 3);
    const changed = oldest
      .slice(0, stage.most(MESSAGES_MAX))
      .map((i) => withMoreText(turnMessage(i)));
    const { version } = stage.header;
    await stage.measure(append(stage, changed, { upsert: true }));
    assert.partialDeepStrictEqual(stage.header, {
      version: version + changed.length,
      lastSeq: stage.length,
    });
  }),
  on(WHOLE, 'upsert of most bytes', (stage) => {
    const sized = (word: string) => user(text(prose(MESSAGE_BYTES - 1024, word)));
    const messages = times(stage.most(47), () => sized('old'));
    return upserts(stage, messages, (message) => ({ ...message, ...sized('new') }));
  }),

  ...[CHAT, WHOLE, OFTEN_CUT, EDITED, THINNED, ROOM].map((conversation) =>
    changingAll(on(conversation, 'rewind to the first turn', (stage) => rewinds(stage, 3))),
  ),
  changingAll(on(OFTEN_CUT, 'erasing rewind to the first turn', (s) => rewinds(s, 3, true))),
  ...[WHOLE, SKIP_PARTS, THINNED].map((conversation) =>
    on(conversation, 'rewind of one message', (stage) => rewinds(stage, stage.length - 1)),
  ),
  changingAll(
    on(WHOLE, 'rewind over 20,000 edits of earlier messages', (stage) => {
      fill(stage, [user(text())]);
      const changed = times(Math.min(stage.length, stage.most(20_000)), (i) =>
        withMoreText(turnMessage(i)),
      );
      saveAgain(stage, changed);
      return rewinds(stage, stage.length);
    }),
  ),
  changingAll(
    on(WHOLE, 'rewind over most edits that it follows', (stage) => {
      fill(stage, [user(text())]);
      const count = Math.min(stage.length / 16, stage.most(2000));
      const changed = times(count, (i) => withMoreText(turnMessage(16 * i + 1)));
      saveAgain(stage, changed);
      return rewinds(stage, stage.length);
    }),
  ),
  on(ROOM, 'rewind over large messages', (stage) => {
    fillLarge(stage, 150);
    return rewinds(stage, stage.length);
  }),
  on(ROOM, 'rewind that stores most messages again', (stage) => {
    const messages = times(stage.most(MESSAGES_MAX), (i) => user(text(`Question ${i}`)));
    fill(
      stage,
      messages.map((message, i) => ({ ...message, author: `guest${i}` })),
    );
    return adds(stage, messages.toReversed(), { rewindTo: stage.length });
  }),
  on(WHOLE, 'rewind over most tool results', (stage) => {
    const ids = (step: number) => times(stage.most(CALLS_MAX / 2), (i) => `step${step}-${i}`);
    const steps = times(16, ids);
    for (const step of steps) fill(stage, [assistant(...step.map(call))]);
    const { lastSeq } = stage.header;
    for (const step of steps) fill(stage, [tool(...step.map((id) => result(id)))]);
    return rewinds(stage, lastSeq);
  }),
];

async function edits(stage: Stage, seq: number, message: Json): Promise<void> {
  const { version } = stage.header;
  await stage.measure({ ...edit(seq, one(message)), origin: originOf(stage) });
  assert.equal(stage.header.editedVersion, version + 1);
}

async function erases(stage: Stage, seq: number, count = 1): Promise<void> {
  const { removedCount } = stage.header;
  await stage.measure({ ...edit(seq, null, true), origin: originOf(stage) });
  assert.partialDeepStrictEqual(stage.header, {
    erasing: true,
    removedCount: removedCount + count,
  });
}

export const EDITS: Case[] = [
  on(WHOLE, 'most bytes', (stage) => edits(stage, 1, user(largestText(stage)))),
  ...Object.entries({
    'most tool calls': String,
    'most tool calls, with one id': () => 'same',
  }).map(([name, idOf]) =>
    on(WHOLE, name, (stage) => {
      const calls = times(stage.most(CALLS_MAX), (i) => call(idOf(i)));
      fill(stage, [assistant(...calls)]);
      return edits(stage, stage.header.lastSeq, assistant(text(), ...calls));
    }),
  ),
  on(WHOLE, 'removal of the calls of most results', async (stage) => {
    fill(stage, oneStep(stage.most(MESSAGES_MAX)));
    await erases(stage, stage.length + 1);
    assert.equal(stage.header.window.count, stage.length);
  }),
  searching(on(THINNED, 'erasure of the newest question', (s) => erases(s, s.length - 3))),
  ...[WHOLE, SKIP_PARTS, SUMMARY].map((conversation) =>
    on(conversation, 'erasure of the newest question', (stage) => erases(stage, stage.length - 3)),
  ),
  changingAll(on(OFTEN_CUT, 'erasure of the first message', (stage) => erases(stage, 1))),
  changingAll(
    on(WHOLE, 'erasure that withdraws a compaction', async (stage) => {
      const replacement = described([user(text())]);
      stage.run({ type: 'compact', replacement, ifVersion: -1, keepFromSeq: 0, claim: null });
      fill(
        stage,
        times(stage.length, (i) => turnMessage(i, 'later')),
      );
      await erases(stage, 1);
      assert.equal(stage.header.window.replacementCount, 0);
    }),
  ),
  on(WHOLE, 'erasure with most copies', (stage) =>
    erases(stage, storeCopies(stage), 1 + stage.most(MESSAGES_MAX)),
  ),
  on(WHOLE, 'erasure with most open calls and drafts', (stage) => {
    openCallsAndDrafts(stage);
    return erases(stage, stage.length);
  }),
  searching(
    on(ROOM, 'removal with most open drafts', async (stage) => {
      for (let i = 0; i < stage.most(OPEN_DRAFTS); i++) stage.run(openDraft(stage, `draft${i}`));
      await stage.measure(edit(stage.length, null));
      assert.deepEqual(listDrafts(stage.rows, CONTEXT).open, []);
    }),
  ),
  on(CHAT, 'erasure after most pending ones', (stage) => {
    queueErasures(stage);
    return erases(stage, stage.header.lastSeq);
  }),
];

export const PATCHES: Case[] = [
  on(WHOLE, 'most fields', async (stage) => {
    const fields = (prefix: string, count: number) =>
      Object.fromEntries(times(stage.most(count), (i) => [`${prefix}${i}`, 1]));
    fill(stage, [{ ...user(text()), metadata: fields('a', 60_000) }]);
    const { lastSeq: seq, version } = stage.header;
    const patchText = Buffer.from(JSON.stringify(fields('b', 24_000)));
    const fieldsOf = { seq, idText: NO_BYTES, patchText, bytesMax: MESSAGE_BYTES };
    await stage.measure({ type: 'patch_message', ...fieldsOf }, { version: version + 1 });
  }),
];

export const COMPACTIONS: Case[] = Object.entries(LARGEST_MESSAGES).map(([name, messagesOf]) =>
  on(WHOLE, name, async (stage) => {
    const kept = stage.most(KEPT_MAX / 4) * 4;
    fill(
      stage,
      times(kept, (i) => turnMessage(i, 'kept')),
    );
    const replacement = described(messagesOf(stage));
    const keepFromSeq = stage.length + 1;
    await stage.measure({ type: 'compact', replacement, ifVersion: -1, keepFromSeq, claim: null });
    assert.equal(stage.header.window.count, replacement.length + kept);
  }),
);

async function summarises(stage: Stage, from: number, to: number): Promise<void> {
  const range = { from: logPointAt(from), to: logPointAt(to), version: stage.header.version };
  const message = one(user(largestText(stage)));
  await stage.measure({ type: 'summarise', ...range, isLast: true, message }, { isStored: true });
  assert.equal(stage.header.window.summary?.end.seq, to);
}

export const SUMMARIES: Case[] = [
  changingAll(
    on(WHOLE, 'the last piece', (stage) => {
      const summary = { instructions: '', tokens: 0 };
      stage.run(put({ ...MANUAL, policy: policyOf({ strategy: 'manual', summary }) }));
      return summarises(stage, 1, stage.length - 3);
    }),
  ),
  changingAll(
    on(OFTEN_CUT, 'the last piece', (stage) => {
      stage.run(
        put({ tokenBudget: BUDGET_MAX, policy: policyOf({ strategy: 'summary', limit: 4 }) }),
      );
      return summarises(stage, 1, stage.length - 3);
    }),
  ),
];

export const ATTACHMENTS: Case[] = [
  on(CHAT, 'a whole piece, after most files of a request', async (stage) => {
    for (let i = 0; i < stage.most(768); i++) stage.run(attach(`file${i}`, new Uint8Array(16)));
    const content = new Uint8Array(stage.most(PIECE_BYTES));
    await stage.measure(attach('last', content), { isWhole: true });
    assert.ok(stage.rows.get('attachment', CONTEXT, shaOf('last')));
  }),
];
