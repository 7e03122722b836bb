/** Small commands in conversations with hundreds of stored messages of the largest size. */
import assert from 'node:assert/strict';
import {
  CONTENTS_AT_ONCE,
  decodeMessageRow,
  ERASED_AT_ONCE,
  erasedRow,
  isTrimmed,
  logPointAt,
  POLICY_LIMIT_MAX,
  type Command,
  type Policy,
} from '../../../src/contexts/index.ts';
import { MANUAL, SAVINGS } from './conversations.ts';
import { ackOf, flushOf, forks, trimOf } from './copies.ts';
import { append, appendOf, assistant, beginCall, BUDGET_MAX, call } from './requests.ts';
import { described, edit, endCall, fill, MESSAGE_BYTES, NO_BYTES, one } from './requests.ts';
import { openDraft, originOf, policyOf, prose, put, reportOf, result } from './requests.ts';
import { text, tool, turnMessage, user, type Json } from './requests.ts';
import { changingAll, CONTEXT, on, times } from './stage.ts';
import type { Case, Conversation, Fields, Stage } from './stage.ts';

const LARGE_COUNT = 300;
const LARGE_TEXT = prose(MESSAGE_BYTES - 1024);
const CLEARED = '[cleared]';

/** The message with the text, or the tool step with it, that has this number. */
type Exchange = (number: number, content: string) => Json[];

const toolStep: Exchange = (i, content) => [
  assistant(call(`large-call${i}`)),
  { ...tool(result(`large-call${i}`, content)), id: `large${i}` },
];
const post: Exchange = (i, content) => [
  { ...user(text(content)), id: `large${i}`, author: i % 2 === 0 ? 'ada' : 'bob' },
];
const answer: Exchange = (i, content) => [{ ...assistant(text(content)), id: `large${i}` }];

function exchanges(stage: Stage, exchange: Exchange, content: string): Json[][] {
  return times(stage.most(LARGE_COUNT), (i) => exchange(i, content));
}

/** The large messages follow a question at `stage.length + 1`, and claim few tokens. */
function large(name: string, exchange: Exchange, policy = MANUAL.policy): Conversation {
  return {
    name: `${LARGE_COUNT} ${name}`,
    build(stage) {
      stage.run(put({ tokenBudget: BUDGET_MAX, policy: policyOf({ limit: 4 }) }));
      fill(
        stage,
        times(stage.length, (i) => turnMessage(i)),
      );
      stage.run({ ...COMPACTION, replacement: [] });
      stage.run(put({ policy }));
      fill(stage, [user(text())]);
      for (const messages of exchanges(stage, exchange, LARGE_TEXT)) {
        fill(
          stage,
          messages.map((message) => ({ ...message, token_count: 100 })),
        );
      }
    },
  };
}

const COMPACTION = { type: 'compact', ifVersion: -1, keepFromSeq: 0, claim: null } as const;
const RESULTS = large('results of 1 MiB', toolStep);
const CUT_RESULTS = large('results of 1 MiB, which were cut', toolStep, policyOf({ limit: 4 }));
const POSTS = large('messages of 1 MiB in a room', post);
const ANSWERS = large('answers of 1 MiB', answer);

const questionSeq = (stage: Stage): number => stage.length + 1;

/** The seqs after the question. */
function laterSeqs(stage: Stage): number[] {
  return times(stage.header.lastSeq - questionSeq(stage), (i) => questionSeq(stage) + 1 + i);
}

function clearing(stage: Stage, exchange: Exchange): Fields {
  const cleared = exchanges(stage, exchange, CLEARED).flatMap((messages) => messages.slice(-1));
  return append(stage, cleared, { upsert: true });
}

/** A case whose command must make a version. `commandOf` may prepare the conversation. */
function changes(conversation: Conversation, name: string, commandOf: (stage: Stage) => Fields) {
  return on(conversation, name, async (stage) => {
    const command = commandOf(stage);
    const { version } = stage.header;
    await stage.measure(command);
    assert.ok(stage.header.version > version);
  });
}

const POLICIES: Readonly<Record<string, Partial<Policy>>> = {
  '`last_n`': { limit: 4 },
  '`skip_parts`': { strategy: 'skip_parts', skipKinds: ['tool'], limit: 4 },
  'shortened results': {
    limit: POLICY_LIMIT_MAX,
    savings: { ...SAVINGS, mask: true, resultTokensMax: 64 },
  },
};

const APPENDS: Case[] = [
  changes(RESULTS, 'upsert that clears all', (stage) => clearing(stage, toolStep)),
  changes(CUT_RESULTS, 'upsert that clears all', (stage) => clearing(stage, toolStep)),
  changes(POSTS, 'upsert that clears all', (stage) => clearing(stage, post)),
  changes(RESULTS, 'upsert that clears all, after an erasure', (stage) => {
    stage.run(edit(1, null, true));
    return clearing(stage, toolStep);
  }),
  ...Object.entries(POLICIES).map(([name, policy]) =>
    changes(RESULTS, `the first cut after a change to ${name}`, (stage) => {
      stage.run(put({ policy: policyOf(policy) }));
      return append(stage, [user(text())]);
    }),
  ),
  changes(CUT_RESULTS, 'a refill', (stage) => {
    stage.run(put({ policy: policyOf({ limit: POLICY_LIMIT_MAX }) }));
    return append(stage, [user(text())]);
  }),
  ...[RESULTS, POSTS].map((conversation) =>
    changes(conversation, 'rewind of all', (stage) =>
      append(stage, [user(text())], { rewindTo: questionSeq(stage), erase: true }),
    ),
  ),
  changes(RESULTS, 'rewind over their clearing', (stage) => {
    const rewindTo = stage.header.lastSeq;
    fill(stage, [user(text())]);
    stage.run(clearing(stage, toolStep));
    return append(stage, [], { rewindTo });
  }),
  changes(RESULTS, 'rewind to before their erased compaction', (stage) => {
    const replacement = described([user(text())]);
    stage.run({ ...COMPACTION, replacement, keepFromSeq: questionSeq(stage) + 1 });
    const rewindTo = stage.header.lastSeq;
    fill(stage, [user(text())]);
    stage.run(edit(questionSeq(stage), null, true));
    return append(stage, [], { rewindTo });
  }),
];

const EDITS: Case[] = [
  changes(CUT_RESULTS, 'removal of their question', (stage) => edit(questionSeq(stage), null)),
  ...Object.entries({ edit: false, erasure: true }).map(([name, erases]) =>
    changes(RESULTS, `${name} that withdraws a compaction`, (stage) => {
      const seq = questionSeq(stage);
      stage.run({ ...COMPACTION, replacement: described([user(text())]), keepFromSeq: seq + 1 });
      return edit(seq, erases ? null : one(user(text('Changed.'))), erases);
    }),
  ),
  changes(ANSWERS, 'removal of the question of an open draft', (stage) => {
    stage.run(openDraft(stage, 'draft'));
    return edit(questionSeq(stage), null);
  }),
];

function vote(stage: Stage, value: number): Fields {
  const patchText = Buffer.from(JSON.stringify({ vote: value }));
  const fields = { seq: stage.header.lastSeq, idText: NO_BYTES, bytesMax: MESSAGE_BYTES };
  return { type: 'patch_message', origin: originOf(stage, 'voter'), patchText, ...fields };
}

const BEGINS: Case[] = [
  changes(ANSWERS, 'edits that clear all', (stage) => {
    const edits = laterSeqs(stage).map((seq) => edit(seq, one(assistant(text(CLEARED)))));
    return beginCall(stage, 'call', { edits });
  }),
  changes(POSTS, 'a branch with a short copy of each', (stage) => {
    const copies = laterSeqs(stage).map((seq, index) => ({ index, seq }));
    const messages = described(copies.map(() => user(text(CLEARED))));
    const branch = appendOf(messages, { rewindTo: questionSeq(stage) });
    return beginCall(stage, 'call', { append: branch, copies, keepsBranch: true });
  }),
];

function reports(type: 'usage' | 'model_call'): Case[] {
  return [
    on(RESULTS, 'of a window just above its budget', async (stage) => {
      const tokenBudget = stage.header.window.tokens - 1;
      stage.run(put({ tokenBudget }));
      await stage.measure({ type, ...reportOf('call', stage.header.version, tokenBudget) });
      assert.equal(stage.header.lastUsage?.inputTokens, tokenBudget);
    }),
  ];
}

function rowAt(stage: Stage, seq: number) {
  return decodeMessageRow(stage.rows.get('message', CONTEXT, seq));
}

export const STORED: Partial<Record<Command['type'], readonly Case[]>> = {
  put: [
    on(RESULTS, 'a smaller budget', async (stage) => {
      await stage.measure(put({ tokenBudget: 100, policy: policyOf({ limit: 4 }) }));
      assert.equal(stage.rows.config(CONTEXT)?.tokenBudget, 100);
    }),
  ],
  append: APPENDS,
  edit: EDITS,
  patch_message: [changes(POSTS, 'a vote', (stage) => vote(stage, 1))],
  compact: [
    changes(RESULTS, 'that keeps all', (stage) => ({
      ...COMPACTION,
      replacement: described([user(text())]),
      keepFromSeq: questionSeq(stage) + 1,
    })),
  ],
  summarise: [
    changes(RESULTS, 'the last piece, before all', (stage) => {
      const summary = { instructions: '', tokens: 0 };
      stage.run(put({ policy: policyOf({ strategy: 'manual', summary }) }));
      const range = { from: logPointAt(questionSeq(stage)), to: logPointAt(stage.length + 4) };
      const { version } = stage.header;
      return { type: 'summarise', ...range, version, isLast: true, message: one(user(text())) };
    }),
  ],
  usage: reports('usage'),
  model_call: reports('model_call'),
  call_begin: BEGINS,
  call_end: [
    changes(RESULTS, 'removal of each', (stage) => {
      const takeBack = { fromSeq: questionSeq(stage), toSeq: stage.header.lastSeq };
      stage.run(beginCall(stage, 'call', { append: appendOf(described([user(text())])) }));
      return endCall(stage, 'call', { takeBack });
    }),
  ],
  draft_finish: [
    changes(POSTS, 'after large answers to others', (stage) => {
      stage.run(openDraft(stage, 'draft'));
      fill(stage, [assistant(text()), { ...user(text()), author: 'guest' }]);
      const final = appendOf(described([assistant(text())]));
      return { type: 'draft_finish', draft: 'draft', append: final };
    }),
  ],
  clear: [changingAll(changes(RESULTS, 'of all', () => ({ type: 'clear' })))],
  erase_author: [
    changes(POSTS, 'one step', (stage) => {
      const hers = laterSeqs(stage).filter((_, i) => i % 2 === 0);
      const step = { person: 'ada', seqs: hers.toReversed().slice(0, ERASED_AT_ONCE) };
      const rest = { readVersion: stage.header.version, isLast: false, hasLeftovers: false };
      return { type: 'erase_author', ...step, ...rest };
    }),
  ],
  erase_copied: [
    changes(RESULTS, 'one step', (stage) => ({
      type: 'erase_copied',
      seqs: laterSeqs(stage).toReversed().slice(0, ERASED_AT_ONCE),
    })),
  ],
  erase_contributions: [
    changes(POSTS, 'most votes', (stage) => {
      for (let value = 0; value < CONTENTS_AT_ONCE; value++) stage.run(vote(stage, value));
      const numbers = times(CONTENTS_AT_ONCE, (i) => i + 1);
      const step = { person: 'voter', seq: stage.header.lastSeq, numbers, earlier: 0, files: [] };
      return { type: 'erase_contributions', ...step };
    }),
  ],
  erase_rows: [
    on(ANSWERS, 'all', async (stage) => {
      stage.run(append(stage, [], { rewindTo: questionSeq(stage), erase: true }));
      const rows = laterSeqs(stage).map((key) => {
        const value = erasedRow(rowAt(stage, key) ?? assert.fail());
        return { table: 'message', key, value } as const;
      });
      await stage.measure({ type: 'erase_rows', rows });
      assert.equal(rowAt(stage, stage.header.lastSeq)?.isErased, true);
    }),
  ],
  purge_step: [
    on(ANSWERS, 'all', async (stage) => {
      const rows = laterSeqs(stage).map((key) => ({ table: 'message', key }) as const);
      stage.run({ type: 'purge' });
      await stage.measure({ type: 'purge_step', rows }, { type: 'purge_step' });
    }),
  ],
  copy: [RESULTS, POSTS].map((conversation) =>
    changingAll(on(conversation, 'the last step', (stage) => forks(stage, { step: 'last' }))),
  ),
  archive_trim: [
    changingAll(
      on(CUT_RESULTS, 'all', async (stage) => {
        stage.run(flushOf([ackOf(stage)]));
        while (!isTrimmed(stage.header, stage.length - 1000) && stage.length > 1000)
          stage.run(trimOf([ackOf(stage)]));
        const { trimmedSeq } = stage.header;
        await stage.measure(trimOf([ackOf(stage)]));
        assert.ok(stage.header.trimmedSeq > trimmedSeq);
      }),
    ),
  ],
};
