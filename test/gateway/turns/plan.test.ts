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
  type WritePlan,
} from '../../../src/gateway/plan/log-changes.ts';
import { recordOfChoices } from '../../../src/gateway/plan/choices.ts';
import { responses } from '../../../src/gateway/protocols/responses.ts';
import { withReceipt } from '../../../src/gateway/end/receipt.ts';
import type { ItemMessage } from '../../../src/providers/index.ts';
import { madeRequest } from './made-request.ts';

const ROLES: Readonly<Record<string, string>> = { S: 'system', Q: 'user', A: 'assistant' };

/** C is a call and R its result, T is reasoning and t its id alone, and F is a question with a file. */
function messageOf(text: string): ItemMessage {
  const [letter, number] = [text.charAt(0), text.slice(1)];
  const reasoning = { type: 'reasoning', id: `T${number}`, summary: [] };
  const item = {
    C: { type: 'function_call', call_id: number, name: 'f', arguments: '{}' },
    R: { type: 'function_call_output', call_id: number, output: text },
    T: { ...reasoning, encrypted_content: text },
    t: reasoning,
    F: { role: 'user', content: [{ type: 'input_image', image_url: text }] },
  }[letter];
  if (item === undefined)
    return { id: text, role: ROLES[letter] ?? '', parts: [{ type: 'text', text }] };
  const { role, parts } = responses.messagesOf(madeRequest({ input: [item] }))[0] ?? assert.fail();
  return { id: text.toUpperCase(), role, parts };
}

/**
 * `A1:r` is the answer to the request `r`, with the key `r`; `A1:r?` broke off, and `A1:r!` answered a retry.
 * `A1:r#3` answered a whole history of three messages. `&A1` refers to that item.
 * `A1:refused` ended with a refusal, and `A1:several` had the other choice `A1b`.
 */
function messagesOf(words: string): ItemMessage[] {
  return (words.match(/\S+/g) ?? []).flatMap((word) => {
    if (word.startsWith('&'))
      return [{ id: word.slice(1), role: 'assistant', parts: [{ type: 'item_reference' }] }];
    const [text = '', request, history] = word.split(/[:?!#]/);
    const message = messageOf(text);
    if (request === undefined) return [message];
    return withReceipt(
      { messages: [message], head: { stop_reason: request === 'refused' ? 'refusal' : null } },
      {
        choices:
          request === 'several' ? recordOfChoices([message, messageOf(`${text}b`)]) : undefined,
        request,
        key: request,
        history: history ? Number(history) : undefined,
        isRetry: word.endsWith('!') || undefined,
        isComplete: !word.endsWith('?'),
      },
    );
  });
}

/**
 * `…` opens a log that has ten older messages, not read yet. `~` stands for ten that no call may
 * read, and `-` for a removed one.
 */
function logOf(words: string): LogEnd {
  const isWhole = !/[…~]/.test(words);
  const before = messagesOf(words.split('~')[0] ?? '').length;
  let seq = 0;
  const all = (words.match(/\S+/g) ?? []).flatMap((word) => {
    seq += /[…~]/.test(word) ? 10 : 1;
    if (/[…~-]/.test(word)) return [];
    return messagesOf(word).map((message) => ({ ...message, seq, version: 0, inserted_at: '' }));
  });
  const prompt = promptOf(all);
  const log = { prompt, messages: all.slice(prompt.length), isWhole };
  return words.includes('~') ? { ...log, unreadAfter: before } : log;
}

function requestOf(words: string, more: Partial<TurnRequest>): TurnRequest {
  return {
    messages: messagesOf(words),
    mode: 'any',
    afterSeq: null,
    mayFork: false,
    replacer: null,
    digest: 'r',
    key: undefined,
    person: '',
    callerMark: '',
    isRetry: false,
    arrivalSeq: 2,
    ...more,
  };
}

/** A copy shows the seq of its original, and `|` stands before the messages that a refusal takes back. */
function described(plan: Plan): string {
  if (plan.kind === 'readMore') return 'read more';
  if (plan.kind === 'replay') return `replay ${plan.last.seq}`;
  if (plan.kind === 'fork') return `fork at ${plan.atSeq}`;
  const textOf = (message: ItemMessage | null) =>
    String(message?.parts[0]?.['text'] ?? message?.id ?? 'nothing');
  const words = plan.messages.map((message, i) =>
    [textOf(message), ...plan.copies.filter(({ index }) => index === i).map(({ seq }) => seq)].join(
      '=',
    ),
  );
  return [
    ...plan.edits.map(({ seq, message }) => `${seq} becomes ${textOf(message)},`),
    ...(plan.rewindTo === null ? [] : [`rewind to ${plan.rewindTo},`]),
    ...words.toSpliced(words.length - plan.questionCount, 0, '|'),
    ...(plan.wholeCount === null ? [] : ['(whole)']),
    ...(plan.isOwnHistory === true ? ['(own history)'] : []),
  ].join(' ');
}

const retry = (digest: string, key?: string) => ({ digest, key, isRetry: true });

const NEW = { mode: 'new' } as const;
const WHOLE = { mode: 'whole' } as const;
const AFTER_2 = { ...NEW, afterSeq: 2, mayFork: true };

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
  ['another history', 'Q1 A1', 'Q8 A8 Q9', '| Q8 A8 Q9'],
  ['the same, said to be whole', 'Q1 A1', 'Q8 A8 Q9', 'rewind to 0, | Q8 A8 Q9 (whole)', WHOLE],
  ['a notice of the program', 'Q1 A1:s Q2 A2:t', 'A9 Q3', '| A9 Q3'],
  ['a notice after an open question', 'Q1', 'A9 Q3', '| A9 Q3'],
  ['a notice before an earlier question', 'Q1 A1 Q2 A2', 'A9 Q1', '| A9 Q1'],
  ['the same notice again', 'Q1 A1:s A9 Q2 A2:t', 'A9 Q3', '| A9 Q3'],
  ['the same in a log without receipts', 'Q1 A1 A9 Q2 A2', 'A9 Q3', '| A9 Q3'],
  ['references to unread messages', 'Q1 A1 ~ Q8 A8', 'Q1 &A1 Q2 &A2 Q8 &A8 Q9', '| Q9'],
  ['a notice that opened the log', 'A9 Q1 A1:s#2 Q2 A2:t', 'A9 Q3', '| A9 Q3'],
  ['a regeneration after a notice', 'Q1 A1:s A9 Q2 A2:t', 'A9 Q2', 'rewind to 4, |'],
  ['an edit after a greeting', 'A9 Q1 A1:s#2 Q2 A2:t#4', 'A9 Q3', 'rewind to 1, | Q3 (whole)'],
  ['a call of the program', 'Q1 A1:s', 'Q2 C1 R1', '| Q2 C1 R1'],
  ['the same after an earlier question', 'Q1 A1:s Q2 A2:t', 'Q1 C1 R1', '| Q1 C1 R1'],
  ['the same after the last question', 'Q1 A1:s Q2 A2:t', 'Q2 C1 R1', '| Q2 C1 R1'],
  ['the same call again', 'Q1 C1 R1 A1:s Q2 A2:t', 'C1 R1 Q3', '| C1 R1 Q3'],
  ['an edit after an answer of the model', 'Q1 A1:s Q2 A2:t', 'A1 Q3', 'rewind to 2, | Q3'],
  ['an edit after a rewritten answer', 'Q0 A0 Q1 - A1 Q2 A2:t', 'Q1 A1 Q3', 'rewind to 5, | Q3'],
  [
    'an edit in a history from elsewhere',
    'Q1 A1 Q2 A2:t#3',
    'Q1 A1 Q3',
    'rewind to 2, | Q3 (whole)',
  ],
  ['the same exchange of the program again', 'Q0 A0 Q1 A1:s#3 Q2 A2:t', 'Q0 A0 Q3', '| Q0 A0 Q3'],
  ['the same notice before each question', 'A9 Q1 A1:s#2', 'A9 Q2', '| A9 Q2'],
  ['the same question with another own call', 'Q1 C1 R1 A1:s#3', 'Q1 C2 R2', '| Q1 C2 R2'],
  ["the model's call under another id", 'Q1 C1:s#1', 'Q1 C2 R2', 'rewind to 1, | C2 R2 (whole)'],
  ['an early edit, before unread messages', 'Q1 A1 Q2 ~ Q8 A8', 'Q1 A1 Q3', 'rewind to 2, | Q3'],
  ['a history through unread messages', 'Q1 A1 ~ A8', 'Q1 A1 Q8 A8 Q9', '| Q9 (own history)'],
  ['the same, said to be whole', 'Q1 ~ A8', 'Q1 A1 Q8 A8 Q9', '| Q9 (own history)', WHOLE],
  ['the same with an early edit', 'Q1 A1 ~ A8', 'Q2 A1 Q8 A8 Q9', '| Q9 (own history)'],
  [
    'the same with another last answer',
    'Q1 ~ A7 Q8 A8',
    'Q1 A1 Q7 A7 Q8 A9 Q9',
    'rewind to 13, | A9 Q9 (own history)',
  ],
  [
    'a history that ends among unread messages',
    'Q1 A1 ~ A8',
    'Q1 A1 Q2 A2 Q3',
    '| Q2 A2 Q3 (own history)',
  ],
  [
    'a history without the unread messages',
    'Q1 A1 ~ Q8 A8',
    'Q1 A1 Q8 A8 Q9',
    '| Q9 (own history)',
  ],
  ['a notice, with unread messages', 'Q1 A1 ~ Q8 A8', 'A9 Q9', '| A9 Q9'],
  [
    'a response before unread messages',
    'Q1 A1:s ~ Q8 A8',
    'Q9',
    'rewind to 2, | Q9',
    { afterSeq: 2 },
  ],
  ['a first system prompt, with unread messages', 'Q1 ~ A8', 'S Q9', '| Q9'],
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
  ['a refused question again', 'Q1 A1 Q2 A2:refused', 'Q2', 'rewind to 3, |'],
  ['the same among new messages', 'Q1 A1 Q2 A2:refused', 'Q2', 'rewind to 3, |', NEW],
  ["the same after another's refusal", 'Q1 A1:refused', 'Q1', '| Q1', { replacer: 'own' }],
  ['the same with the refused words', 'Q1 A1 Q2 A2:refused', 'Q2 A2', '|'],
  ['the same with the words of two', 'Q1 A1 Q2 A2 A3:refused', 'Q2 A23', 'rewind to 3, | A23'],
  ['a refused result again', 'Q1 C1 R1 A1:refused', 'R1', 'rewind to 3, |'],
  ['another question after a refusal', 'Q1 A1:refused', 'Q2', '| Q2'],
  ['a refused file again', 'F1 A1:refused', 'F1', 'rewind to 1, | (whole)'],
  [
    'a whole history that ends like a refused one',
    'Q1 A1 Q2 A2 Q3 A3:refused',
    'Q2 A2 Q3',
    'rewind to 0, | Q2=3 A2=4 Q3=5 (whole)',
    WHOLE,
  ],
  [
    'a refused question after an earlier response',
    'Q1 A1 Q2 A2 Q3 A3:refused',
    'Q3',
    'rewind to 2, | Q3=5',
    { ...NEW, afterSeq: 2 },
  ],
  ['another file after a refusal', 'F1 A1:refused', 'F2', '| F2'],
  ['an answered question before a refusal', 'Q1 A1:s A2:refused', 'Q1', '| Q1'],
  ['another choice', 'Q1 A1:several', 'Q1 A1b Q2', 'rewind to 1, A1b | Q2 (whole)'],
  ['another choice in the last turns', 'Q1 A1 Q2 A2:several', 'Q2 A2b Q3', 'rewind to 3, A2b | Q3'],
  ['another choice without its question', 'Q1 A1 Q2 A2:several', 'A2b Q3', 'rewind to 3, A2b | Q3'],
  ['an older answer like a choice', 'Q1 A2b Q2 A2:several', 'Q1 A2b Q2', 'rewind to 3, | (whole)'],
  ['a reference to an item', 'Q1 A1', 'Q1 &A1 Q2', '| Q2 (whole)'],
  ['a reference that repeats an item', 'Q1 A1 Q2 A2', '&A1 Q3', '| A1=2 Q3', { mode: 'new' }],
  ['a reference to an unread item', '… Q5 A5', '&A1 Q6', 'read more'],
  ['a response that goes on', 'Q1 A1:r', 'Q2', '| Q2', { mode: 'new', afterSeq: 2, mayFork: true }],
  [
    'a second answer to a response',
    'Q1 A1:r Q2 A2:s',
    'Q3',
    'fork at 2',
    { mode: 'new', afterSeq: 2, mayFork: true },
  ],
  ['the same in a named context', 'Q1 A1:r Q2 A2:s', 'Q3', 'rewind to 2, | Q3', { afterSeq: 2 }],
  ['a response before the log’s end', '… Q5 A5', 'Q6', 'read more', { afterSeq: 2 }],
  ['a response that opens the log’s end', '… A5:s', 'Q6', '| Q6', { afterSeq: 11 }],
  ['a response just before the log’s end', '… Q5 A5', 'Q6', 'read more', { afterSeq: 10 }],
  ['a stored question after a response', 'Q1 A1:s Q2', 'Q2', '|', AFTER_2],
  ['another question after a response', 'Q1 A1:s Q2', 'Q3', 'fork at 2', AFTER_2],
  ['a later response as input', 'Q1 A1:s Q2 A2:t', 'Q2 A2 Q3', 'fork at 2', AFTER_2],
  [
    'a retry of half a response',
    'Q1 A1:s Q2 A2:r?',
    'Q2',
    'rewind to 3, |',
    { ...AFTER_2, isRetry: true },
  ],
  ['a retry of half an older answer', 'Q1 A1:r? Q2 A2:s', 'Q1', '| Q1', retry('r', 'r')],
  ['a retry of a key with two answers', 'Q1 A1:r? Q1 A2:r', 'Q1', 'replay 4', retry('r', 'r')],
  [
    'a retry of half an answer to an unread question',
    '… A5:r?',
    'Q6',
    'rewind to 10, | Q6',
    retry('r'),
  ],
  ['a retry of another request', 'Q1 A1:s', 'Q2', '| Q2', retry('r')],
  ['the same request with another key', 'Q1 A1:r', 'Q1', '| Q1', retry('r', 'k')],
  ['a system message among new ones', 'S1 Q1 A1', 'S2 Q2', '| S2 Q2', NEW],
  ['a system message before the first turn', 'S1', 'S2 Q1', '1 becomes S2, | Q1 (whole)', NEW],
  ['new messages that look like the history', 'Q1 A1', 'Q1 A1 Q2', '| Q1 A1 Q2', NEW],
  ['new messages that repeat only a part of the open ones', 'Q1 A1 Q2 Q3', 'Q2 Q4', '| Q2 Q4'],
  ['new messages that repeat the last open one', 'Q1 A1 Q2 Q3', 'Q3 Q4', '| Q4'],
  ['an answered question among new messages', 'Q1 A1', 'Q1 A1', '| Q1 A1', NEW],
  ['a history without the stored system prompt', 'S Q1 A1', 'Q1 A1 Q2', '| Q2'],
  ['another history under the system prompt', 'S Q1 A1', 'S Q8 A8 Q9', '| Q8 A8 Q9'],
  ['a history that is all that was read', '… Q5 A5', 'Q5 A5 Q6', '| Q6'],
  ['the same, if it is said to be whole', '… Q5 A5', 'Q5 A5 Q6', 'read more', WHOLE],
  [
    'last turns that are said to be whole',
    'Q1 A1 Q2 A2',
    'Q2 A2 Q3',
    'rewind to 0, | Q2=3 A2=4 Q3 (whole)',
    WHOLE,
  ],
  ['a first question that is said to be whole', 'Q1 A1', 'Q2', 'rewind to 0, | Q2 (whole)', WHOLE],
  [
    'a history that goes back to words that return',
    'Q1 A1 Q1 A1:s#3',
    'Q1 A1 Q2',
    'rewind to 2, | Q2 (whole)',
  ],
  ['the same with an open question', 'Q1 A1 Q1 A1:s#3 Q2', 'Q1 A1 Q3', 'rewind to 2, | Q3 (whole)'],
  ['last turns that are longer than the history before', 'Q1 A1 Q1 A1:s#2', 'Q1 A1 Q2', '| Q2'],
  ['last turns after a whole history', 'Q1 A1 Q2 A2:s#3', 'Q2 A2 Q3', '| Q3'],
  ['last turns that begin like the log', 'Q1 A1 Q1 A2:s#3', 'Q1 A2 Q3', '| Q3'],
  ['a history without its middle', 'Q1 A1 Q2 A2 Q3 A3', 'Q1 A1 Q3 A3 Q4', '| Q4 (own history)'],
  ['the same with a reference', 'Q1 A1 Q2 A2 Q3 A3', 'Q1 A1 Q3 &A3 Q4', '| Q4'],
  [
    'last turns with an edit',
    'Q1 A1 Q2 A2 Q3 A3',
    'Q2 A2 Q9 A3 Q4',
    'rewind to 4, | Q9 A3=6 Q4 (own history)',
  ],
  [
    'last turns with another answer',
    'Q1 A1 Q2 A2',
    'Q2 A9 Q3',
    'rewind to 3, | A9 Q3 (own history)',
  ],
  [
    'another answer to a question that returns',
    'Q1 A1:r#1 Q1 A2:s#3',
    'Q1 A9 Q3',
    'rewind to 1, | A9 Q3 (whole)',
  ],
  [
    'the same in the last turns',
    'Q0 A0 Q1 A1 Q1 A2',
    'Q1 A9 Q3',
    'rewind to 5, | A9 Q3 (own history)',
  ],
  ['an edited first question', 'Q1 A1', 'Q9 A1 Q2', 'rewind to 0, | Q9 A1=2 Q2 (whole)'],
  [
    'a history that begins before the log',
    'Q2 A2',
    'Q1 A1 Q2 A2 Q3',
    'rewind to 0, | Q1 A1 Q2=1 A2=2 Q3 (whole)',
  ],
  ['a changed history whose answer returns', 'Q1 A1 Q2 A1', 'Q9 A1 Q3', '| Q3 (own history)'],
  ['a result with words for the assistant', 'Q1 C1', 'R1 A9 Q2', '| R1 A9 Q2'],
  [
    'last turns that open with a stored result',
    'Q1 C1 R1 A1',
    'R1 A9 Q2',
    'rewind to 3, | A9 Q2 (own history)',
  ],
  ['a new question with the answer’s first words', 'Q1 A1', 'Q2 A9', '| Q2 A9'],
  [
    'a stored question with the answer’s first words',
    'Q1 A1',
    'Q1 A9',
    'rewind to 1, | A9 (whole)',
  ],
  [
    'first words that are said to be whole',
    'Q1 A1',
    'Q2 A9',
    'rewind to 0, | Q2 A9 (whole)',
    WHOLE,
  ],
  ['another history that is one answer', 'Q1 A1', 'A9', '| A9'],
  ['an open question with a file', 'Q1 A1 F1', 'Q1 A1 F2', 'rewind to 2, | F2 (whole)'],
  ['the same with its id', 'Q1 A1 F1', 'Q1 A1 F1', 'rewind to 2, | F1=3 (whole)'],
  ['an answered question with a file', 'F1 A1', 'F1 A1 Q2', '| Q2 (whole)'],
  ['a history without the reasoning that ends the log', 'Q1 A1 T1', 'Q1 A1 Q2', '| Q2 (whole)'],
  ['a history with that reasoning, and more', 'Q1 A1 T1', 'Q1 A1 T1 T2 Q2', '| T2 Q2 (whole)'],
  ['reasoning that the log fills in', 'Q1 T1 A1', 'Q1 t1 A1 Q2', '| Q2'],
  ['reasoning that the log has no more of', 'Q1 t1 A1', 'Q1 t1 A1 Q2', '| Q2 (whole)'],
  ['reasoning that only the upstream may know', 'Q1 A1', 'Q1 t1 A1 Q2', '| Q2 (whole)'],
  ['a reference to an item that was read', '… Q5 A5', 'Q5 &A5 Q6', '| Q6'],
  [
    'a first system prompt with an edit',
    'Q1 A1 Q2 A2 Q3 A3',
    'S Q2 A2 Q9',
    'rewind to 0, S Q1=1 A1=2 Q2=3 A2=4 | Q9',
  ],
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
      isSide('Q1 A1:r', 'Q1'),
      isSide('Q1 A1:r', 'Q7', retry('s')),
      isSide('S Q1', 'S Q1'),
      isSide('Q1 A1', 'Q8 A8 Q9'),
      isSide('Q1 A1:refused', 'Q1'),
    ],
    [true, false, false, false, false, true, true, false, false, false],
  );
});

function writeOf(log: LogEnd, request: TurnRequest): WritePlan {
  const plan = planTurn(log, request);
  return plan.kind === 'write' ? plan : assert.fail(plan.kind);
}

test('a plan counts the messages of a whole history after its system prompt', () => {
  const whole = (log: string, request: string) =>
    writeOf(logOf(log), requestOf(request, {})).wholeCount;
  assert.deepEqual(whole('S Q1 T1 A1', 'S Q1 A1 Q2'), 3);
  assert.deepEqual(whole('Q1 A1', 'S Q1 A1 Q2'), 3);
});

test('a request needs a window if it only names an item that the log has', () => {
  const needs = (request: string) => writeOf(logOf('Q1 T1 A1'), requestOf(request, {})).needsWindow;
  assert.deepEqual(['Q1 T1 A1 Q2', 'Q1 t1 A1 Q2', 'Q1 T1 &A1 Q2'].map(needs), [false, true, true]);
});

test('a system prompt with the same words in another role replaces the stored one', () => {
  const message = { ...messageOf('S'), role: 'developer' };
  const { edits } = writeOf(logOf('S Q1'), requestOf('', { messages: [message, messageOf('Q1')] }));
  assert.deepEqual(edits, [{ seq: 1, message }]);
});

test('the order of keys makes no other system prompt, reasoning or file', () => {
  const picture = { type: 'input_image', image_url: 'https://example.com/a.png' };
  const withParts = (role: string, part: object) => ({ role, parts: [{ ...part }] });
  const reversed = (part: object) => Object.fromEntries(Object.entries(part).toReversed());
  const planOf = (words: string, index: number, part: object, request: string) => {
    const { prompt, messages } = logOf(words);
    const all = [...prompt, ...messages];
    const { id: _, ...stored } = all[index] ?? assert.fail();
    const changed = all.with(index, { ...stored, ...withParts(stored.role, part) });
    const log = {
      prompt: changed.slice(0, prompt.length),
      messages: changed.slice(prompt.length),
      isWhole: true,
    };
    const sent = messagesOf(request).map((message) =>
      message.id === all[index]?.id ? withParts(stored.role, reversed(part)) : message,
    );
    return described(planTurn(log, requestOf('', { messages: sent })));
  };
  const thought = { type: 'reasoning', summary: [], encrypted_content: 'T' };
  assert.equal(planOf('S Q1 A1', 0, { type: 'text', text: 'S' }, 'S Q2'), '| Q2');
  assert.equal(planOf('Q1 A1 T1', 2, thought, 'Q1 A1 T1 Q2'), '| Q2 (whole)');
  assert.equal(planOf('F1 A1:refused', 0, picture, 'F1'), 'rewind to 1, | (whole)');
  assert.match(planOf('Q1 T1 A1', 1, thought, 'Q9 T1 A1 Q2'), /nothing=2/);
});

test('equal words are paired by their ids', () => {
  const sayings = (...ids: string[]) => ids.map((id) => ({ ...messageOf('A1'), id }));
  const log = logOf('Q1 A1 A2 A3');
  const messages = log.messages.map((each, i) =>
    i === 0 ? each : { ...each, ...sayings(`${i}`)[0] },
  );
  const request = requestOf('', { ...WHOLE, messages: [messageOf('Q9'), ...sayings('9', '3')] });
  assert.deepEqual(writeOf({ ...log, messages }, request).copies, [{ index: 2, seq: 4 }]);
});

test('a system prompt has at most 64 messages', () => {
  assert.equal(promptOf(messagesOf('S '.repeat(65))).length, 64);
});

test('a retry replaces every message of an answer that broke off', () => {
  const log = logOf('Q1 A1 A2');
  const facts = { request: 'r', isComplete: false };
  const [, last] = withReceipt({ messages: log.messages.slice(1), head: {} }, facts);
  const messages = log.messages.with(2, { ...(log.messages[2] ?? assert.fail()), ...last });
  assert.equal(writeOf({ ...log, messages }, requestOf('Q1', retry('r'))).rewindTo, 1);
});

test('a message that matches only in part is stored again as a whole', () => {
  const joined = { role: 'assistant', parts: messagesOf('A1 C1').flatMap(({ parts }) => parts) };
  const log = logOf('Q1 A1');
  const longer = requestOf('', { ...WHOLE, messages: [messageOf('Q1'), joined] });
  assert.partialDeepStrictEqual(writeOf(log, longer), { rewindTo: 1, messages: [joined] });
  const messages = log.messages.with(1, { ...(log.messages[1] ?? assert.fail()), ...joined });
  assert.equal(writeOf({ ...log, messages }, requestOf('Q1 A1 Q2', WHOLE)).rewindTo, 1);
});

const answers = (count: number) => 'A1 '.repeat(count);

test('a system prompt is stored only while all messages fit one command', () => {
  const isStored = (log: string, request = 'S Q2') =>
    writeOf(logOf(log), requestOf(request, {})).unstoredPrompt === undefined;
  assert.equal(isStored(answers(999)), true);
  assert.equal(isStored(answers(1000)), false);
  assert.equal(isStored(answers(1000), `S ${answers(1000)} Q2`), false);
  assert.equal(isStored(`… A0 ${answers(1000)}`, 'S A0 Q2'), false);
  assert.equal(planTurn(logOf(`… ${answers(1000)}`), requestOf('S Q2', {})).kind, 'readMore');
});

test("without the right write, a call cannot hide a long log's system prompt", () => {
  const request = requestOf('S1 S2 Q2', { replacer: 'own' });
  assert.equal(described(planTurn(logOf(answers(1000)), request)), '| Q2');
  assert.throws(() => planTurn(logOf(`S ${answers(1000)}`), request), { code: 'forbidden' });
});

test('a search ends at its bound, although the log has older messages', () => {
  assert.throws(() => planTurn(logOf('~ A1'), requestOf('&A7', {})), {
    code: 'invalid_request',
  });
});

test('a plan asks for as many older messages as it may need', () => {
  for (const [request, more, count] of [
    ['Q6', { afterSeq: 2 }, 8],
    ['Q1 A1 Q2', {}, 50_000],
    ['&A1 Q6', {}, 50_000],
    ['S Q6', {}, 1001],
  ] as const) {
    assert.deepEqual(planTurn(logOf('… Q5 A5'), requestOf(request, more)), {
      kind: 'readMore',
      count,
    });
  }
});

test('a system message that changes a setting is no part of the system prompt', () => {
  const directive = {
    role: 'system',
    parts: [{ type: 'configuration_update', reasoning: { effort: 'low' } }],
  };
  assert.equal(promptOf([messageOf('S1'), directive, messageOf('S2')]).length, 1);
});
