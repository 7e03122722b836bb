/** The plan of a turn, without a server. In these texts, S is a system prompt, Q a question and A an answer. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  isSideRequest,
  planTurn,
  promptOf,
  type LogEnd,
  type Plan,
  type TurnRequest,
} from '../../src/models/gateway/plan.ts';
import { withReceipt } from '../../src/models/gateway/receipt.ts';
import type { ItemMessage } from '../../src/providers/index.ts';

const ROLES: Readonly<Record<string, string>> = { S: 'system', Q: 'user', A: 'assistant' };

/** `A1:r` is the answer to the request `r`, with the key `r`; `A1:r?` broke off, and `A1:r!` answered a retry. `&A1` refers to that item. */
function messagesOf(words: string): ItemMessage[] {
  return (words.match(/\S+/g) ?? []).flatMap((word) => {
    if (word.startsWith('&'))
      return [{ id: word.slice(1), role: 'assistant', parts: [{ type: 'item_reference' }] }];
    const [text = '', request] = word.split(/[:?!]/);
    const message = {
      id: text,
      role: ROLES[text.charAt(0)] ?? '',
      parts: [{ type: 'text', text }],
    };
    if (request === undefined) return [message];
    return withReceipt(
      { messages: [message], head: {} },
      {
        request,
        key: request,
        isRetry: word.endsWith('!') || undefined,
        isComplete: !word.endsWith('?'),
      },
    );
  });
}

/** A log that begins with `…` has ten older messages, which were not read. */
function logOf(words: string): LogEnd {
  const isWhole = !words.startsWith('…');
  const all = messagesOf(words.replace('…', '')).map((message, i) => ({
    ...message,
    seq: i + (isWhole ? 1 : 11),
    version: 0,
    inserted_at: '',
  }));
  const prompt = promptOf(all);
  return { prompt, messages: all.slice(prompt.length), isWhole };
}

function requestOf(words: string, more: Partial<TurnRequest>): TurnRequest {
  return {
    messages: messagesOf(words),
    mode: 'any',
    afterSeq: null,
    mayBranch: false,
    digest: 'r',
    key: undefined,
    isRetry: false,
    arrivalSeq: 2,
    ...more,
  };
}

/** A copy shows the seq of its original, and `|` stands before the messages that a refusal takes back. */
function described(plan: Plan): string {
  if (plan.kind === 'readMore') return 'read more';
  if (plan.kind === 'replay') return `replay ${plan.last.seq}`;
  if (plan.kind === 'branch') return `branch at ${plan.atSeq}`;
  const textOf = (message: ItemMessage | null) => String(message?.parts[0]?.['text'] ?? 'nothing');
  const words = plan.messages.map((message, i) =>
    [textOf(message), ...plan.copies.filter(({ index }) => index === i).map(({ seq }) => seq)].join(
      '=',
    ),
  );
  return [
    ...plan.edits.map(({ seq, message }) => `${seq} becomes ${textOf(message)},`),
    ...(plan.rewindTo === null ? [] : [`rewind to ${plan.rewindTo},`]),
    ...words.toSpliced(words.length - plan.questionCount, 0, '|'),
    ...(plan.whole === null ? [] : ['(whole)']),
  ].join(' ');
}

const retry = (digest: string, key?: string) => ({ digest, key, isRetry: true });

const TABLE: readonly [
  name: string,
  log: string,
  request: string,
  plan: string,
  more?: Partial<TurnRequest>,
][] = [
  ['a first turn', '', 'S Q1', '| S Q1 (whole)'],
  ['a whole history', 'S Q1 A1', 'S Q1 A1 Q2', '| Q2 (whole)'],
  ['the last turns', 'Q1 A1 Q2 A2', 'Q2 A2 Q3', '| Q3'],
  ['only the new message', 'S Q1 A1', 'Q2', '| Q2'],
  ['the same words again', 'Q1 A1', 'Q1', '| Q1'],
  ['a question that is stored already', 'Q1 A1 Q2', 'Q2', '|'],
  ['a regeneration', 'Q1 A1 Q2 A2', 'Q1 A1 Q2', 'rewind to 3, | (whole)'],
  ['an edited question', 'Q1 A1 Q2 A2', 'Q1 A1 Q3', 'rewind to 2, | Q3 (whole)'],
  [
    'an edit far back',
    'Q1 A1 Q2 A2 Q3 A3',
    'Q1 A1 Q9 A2 Q3 A3 Q4',
    'rewind to 2, | Q9 A2=4 Q3=5 A3=6 Q4 (whole)',
  ],
  ['another history', 'Q1 A1', 'Q8 A8 Q9', 'rewind to 0, | Q8 A8 Q9 (whole)'],
  ['a history that the log’s end lacks', '… Q5 A5', 'Q1 A1 Q2', 'read more'],
  ['another system prompt', 'S1 Q1 A1', 'S2 Q2', '1 becomes S2, | Q2'],
  ['a shorter system prompt', 'S1 S2 Q1 A1', 'S1 Q2', '2 becomes nothing, | Q2'],
  ['a first system prompt', 'Q1 A1', 'S Q2', 'rewind to 0, S Q1=1 A1=2 | Q2'],
  [
    'a longer system prompt, with the history',
    'S1 Q1 A1',
    'S1 S2 Q1 A1 Q2',
    'rewind to 0, S1=1 S2 Q1=2 A1=3 | Q2 (whole)',
  ],
  ['a first system prompt, before unread messages', '… Q5 A5', 'S Q6', 'read more'],
  ['a retry of the newest answer', 'Q1 A1:r', 'Q1', 'replay 2', retry('r')],
  ['a retry of an older answer, without a key', 'Q1 A1:r Q2 A2:s', 'Q1', '| Q1', retry('r')],
  [
    'a retry of an older answer, with its key',
    'Q1 A1:r Q2 A2:s',
    'Q1',
    'replay 2',
    retry('r', 'r'),
  ],
  ['a retry of half an answer', 'Q1 A1:r?', 'Q1', 'rewind to 1, | (whole)', retry('r')],
  ['a first attempt that its retry has overtaken', 'Q1 A1:r!', 'Q1', 'replay 2', { arrivalSeq: 1 }],
  ['the same words after a retry', 'Q1 A1:r!', 'Q1', '| Q1'],
  [
    'the retry of the same words after they were taken back',
    'Q1 A1:r',
    'Q1',
    '| Q1',
    { isRetry: true, arrivalSeq: 3 },
  ],
  ['the same words from two programs at once', 'Q1 A1:r', 'Q1', '| Q1', { arrivalSeq: 1 }],
  ['a new turn after half an answer', 'Q1 A1:r?', 'Q2', '| Q2'],
  ['a reference to an item', 'Q1 A1', 'Q1 &A1 Q2', '| Q2 (whole)'],
  ['a reference that repeats an item', 'Q1 A1 Q2 A2', '&A1 Q3', '| A1=2 Q3', { mode: 'new' }],
  ['a reference to an unread item', '… Q5 A5', '&A1 Q6', 'read more'],
  [
    'a response that goes on',
    'Q1 A1:r',
    'Q2',
    '| Q2',
    { mode: 'new', afterSeq: 2, mayBranch: true },
  ],
  [
    'a second answer to a response',
    'Q1 A1:r Q2 A2:s',
    'Q3',
    'branch at 2',
    { mode: 'new', afterSeq: 2, mayBranch: true },
  ],
  ['the same in a named context', 'Q1 A1:r Q2 A2:s', 'Q3', 'rewind to 2, | Q3', { afterSeq: 2 }],
  ['a response before the log’s end', '… Q5 A5', 'Q6', 'read more', { afterSeq: 2 }],
];

for (const [name, log, request, expected, more = {}] of TABLE) {
  test(`the plan for ${name}`, () => {
    assert.equal(described(planTurn(logOf(log), requestOf(request, more))), expected);
  });
}

test('a key with another request, and a reference to no item, are refused', () => {
  assert.throws(() => planTurn(logOf('Q1 A1:r'), requestOf('Q2', retry('s', 'r'))), {
    code: 'idempotency_conflict',
  });
  assert.throws(() => planTurn(logOf('Q1 A1'), requestOf('Q2 &A7', {})), {
    fields: { path: 'input[1]' },
  });
});

test('a request without an answer is a side request, unless it opens or repeats the conversation', () => {
  const isSide = (log: string, request: string, more = {}) =>
    isSideRequest(logOf(log), requestOf(request, more));
  assert.deepEqual(
    [
      isSide('Q1 A1', 'Q7'),
      isSide('', 'Q1'),
      isSide('Q1', 'Q1'),
      isSide('Q1 A1', 'Q1 A1 Q2'),
      isSide('Q1 A1:r', 'Q1', retry('r')),
    ],
    [true, false, false, false, false],
  );
});
