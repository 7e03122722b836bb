/** Summaries for programs that keep their history: each is either sent, or not written. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { summaryOf } from '../../../cli/src/diagnostics/why-text.ts';
import { tracePhrase } from '../../../cli/src/diagnostics/why.ts';
import { createClient } from '../../../sdk/src/index.ts';
import { summaryUseOf } from '../../../src/gateway/prompts/when-to-use-summary.ts';
import { encodeMessage, say, send, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { user } from '../calls/setup.ts';
import { assistant, system, telling, type Message } from './setup.ts';
import { startSummaries } from './summariser.ts';

const { model, url, post, contextsOf, writer, limit, summarise } = await startSummaries();
let gist = 'The gist.';
let summariesPaid = 0;
writer.next.push(function write(seen) {
  summariesPaid++;
  writer.next.push(write);
  say(seen, gist, { tokens: undefined });
});

const passages = (n: number) => `Passage ${n}: ${'larch '.repeat(150)}`;
const wrapped = (question: string, n: number) => [user(`${passages(n)}\n${question}`)];

interface Program {
  readonly ask?: (question: string, n: number) => Message[];
  readonly prompt?: (n: number) => string;
  /** Changes the history before each turn. */
  readonly change?: (history: Message[]) => Message[];
  /** Changes the history in the tenth request alone. */
  readonly once?: (history: Message[]) => Message[];
  /** The model's text of an answer, and the program's. */
  readonly written?: (answer: string) => string;
  readonly kept?: (answer: string, n: number) => string;
  readonly modelName?: string;
  readonly words?: number;
}

/** Counts the summaries that were paid and sent from the tenth turn on. The job runs while the model works. */
async function play(app: string, program: Program) {
  const { ask = (question) => [user(question)], modelName = 'gpt-4o', words = 150 } = program;
  const headers = { 'fastpaca-budget': '1500', 'fastpaca-policy': 'summary' };
  let history: Message[] = [];
  let sent = 0;
  let id = '';
  for (let n = 1; n <= 18; n++) {
    if (n === 10) writer.seen.length = 0;
    history = program.change?.(history) ?? history;
    const question = `Step ${n}? Secret ${n}.`;
    const shown = n === 10 ? (program.once?.(history) ?? history) : history;
    const messages = [system(program.prompt?.(n) ?? 'S'), ...shown, ...ask(question, n)];
    const arrived = new Promise<Seen>((resolve) => model.next.push(resolve));
    const response = post(app, { model: modelName, messages }, headers);
    const seen = await arrived;
    if (n >= 10 && seen.text.includes('The gist.')) sent++;
    await summarise(id, modelName);
    const answer = telling(`A${n}${' word'.repeat(words)}`);
    // A chat is recognised by its first answer, so the program keeps that one as it is.
    const { written = String, kept = String } = n === 1 ? {} : program;
    say(seen, written(answer), { tokens: undefined });
    id = (await response).headers.get('fastpaca-context') ?? '';
    await summarise(id, modelName);
    history.push(user(question), assistant(kept(answer, n)));
  }
  assert.equal((await contextsOf(app)).length, 1);
  const trace = await tracePhrase(createClient({ baseUrl: url }), { id, phrase: 'Secret 2.' });
  return { paid: writer.seen.length, sent, why: summaryOf(trace).join(' ') };
}

const RETRIEVING: Record<string, Program> = {
  question: { ask: wrapped },
  message: { ask: (question, n) => [system(passages(n)), user(question)] },
  prompt: { prompt: passages },
};

for (const [name, program] of Object.entries(RETRIEVING)) {
  test(`a program with passages in its ${name} gets summaries`, async () => {
    const { sent, paid, why } = await play(name, program);
    assert.equal(sent, 9);
    assert.ok(paid < sent);
    assert.doesNotMatch(why, /No summary/);
  });
}

const HARMLESS: Record<string, Program> = {
  'dropped thinking': { written: (answer) => `<think>\nLet me see.\n</think>\n\n${answer}` },
  'dropped thinking with one tag': { written: (answer) => `Let me see.\n</think>\n\n${answer}` },
  'the beginning of each answer': { kept: (answer) => answer.slice(0, 740) },
  'a label before each answer': { kept: (answer) => `Bot: ${answer}` },
  'other white space': { kept: (answer) => answer.replaceAll(' ', '\n') },
};

for (const [name, program] of Object.entries(HARMLESS)) {
  test(`summaries go on with ${name}`, async () => {
    assert.equal((await play(name.replaceAll(' ', '-'), program)).sent, 9);
  });
}

test('summaries return after one request that has lacked an exchange', async () => {
  const once = (history: Message[]) => history.toSpliced(2, 2);
  assert.equal((await play('once', { once })).sent, 6);
  assert.equal((await play('once-retrieving', { once, ask: wrapped })).sent, 8);
});

const longQuestion = (words: number) => (question: string) => [
  user(`${'oak '.repeat(words)}${question}`),
];

test('an earlier question gives its space to the summary', async (t) => {
  t.after(() => (gist = 'The gist.'));
  gist += ' oak'.repeat(200);
  assert.equal((await play('roomy', { ask: longQuestion(600) })).sent, 9);
});

test('a paused turn is resumed with the summary that its window had no space for', async (t) => {
  t.after(() => (gist = 'The gist.'));
  gist += ' oak'.repeat(200);
  const headers = { 'fastpaca-budget': '1500', 'fastpaca-policy': 'summary' };
  const messages: Message[] = [];
  const ask = async (text: string) => {
    const encoded = encodeMessage([{ type: 'text', text }], { id: '1', tokens: undefined });
    const body = { ...encoded.body, stop_reason: 'pause_turn' };
    model.next.push((seen) => send(seen, { ...encoded, body }));
    const request = { model: 'gpt-4o', max_tokens: 9, messages };
    const response = await call(`${url}/v1/apps/paused/v1/messages`, 'POST', request, headers);
    await summarise(response.headers.get('fastpaca-context') ?? '');
    messages.push(assistant(text));
    return model.seen.at(-1)?.body['messages'] as Message[];
  };
  let paused: Message[] = [];
  for (let n = 0; n < 6; n++) {
    messages.push(...longQuestion(600)(`Step ${n}?`));
    paused = await ask(telling(`A${n}${' word'.repeat(150)}`));
  }
  assert.match(JSON.stringify(paused), /The gist/);
  assert.deepEqual((await ask('The end.')).slice(0, -1), paused);
});

test('not even a first summary is written beside questions that fill the budget', async () => {
  const paidBefore = summariesPaid;
  await play('full', { ask: longQuestion(1500) });
  assert.equal(summariesPaid, paidBefore);
});

test('summaries go on once the questions leave space for them', async () => {
  const ask = (question: string, n: number) => longQuestion(n < 10 ? 1500 : 200)(question);
  const { sent, paid } = await play('eased', { ask });
  // The first summary is written during the first turn that has space.
  assert.equal(sent, 8);
  assert.ok(paid > 0);
});

test("summaries wait while the window at a context's URL has no space for them", async (t) => {
  t.after(() => (gist = 'The gist.'));
  gist += ' oak'.repeat(200);
  const id = 'narrow';
  const headers = { 'fastpaca-budget': '1500', 'fastpaca-policy': 'summary' };
  const askThrice = async (words: number) => {
    writer.seen.length = 0;
    for (let n = 0; n < 3; n++) {
      model.next.push((seen) => say(seen, 'word '.repeat(150), { tokens: undefined }));
      const request = { model: 'gpt-4o', messages: longQuestion(words)(`Step ${n}?`) };
      await call(`${url}/v1/contexts/${id}/v1/chat/completions`, 'POST', request, headers);
      await summarise(id);
    }
    return { isPaid: writer.seen.length > 0, isSent: model.seen.at(-1)?.text.includes(gist) };
  };
  await askThrice(1150);
  assert.deepEqual(await askThrice(1151), { isPaid: false, isSent: false });
  const trace = await tracePhrase(createClient({ baseUrl: url }), { id, phrase: 'Step 1?' });
  assert.match(summaryOf(trace).join(' '), /no space/);
  assert.deepEqual(await askThrice(20), { isPaid: true, isSent: true });
});

const UNSUMMARISED: Record<string, [Program, RegExp]> = {
  trimming: [{ change: (history) => history.slice(-14) }, /keeps changing/],
  small: [{ ask: wrapped, words: 0 }, /within the budget/],
  mostlyPassages: [{ ask: longQuestion(750), words: 0 }, /within the budget/],
  crowded: [{ ask: longQuestion(1500) }, /no space/],
  gemma: [{ modelName: 'gemma-3' }, /chat template/],
};

for (const [name, [program, reason]] of Object.entries(UNSUMMARISED)) {
  test(`a summary that cannot be sent is not written, and why says so (${name})`, async () => {
    const { why, ...counts } = await play(name, program);
    assert.deepEqual(counts, { paid: 0, sent: 0 });
    assert.match(why, reason);
  });
}

test('a free chat gets no paid summary past the daily limit', async (t) => {
  t.after(() => (limit.isReached = false));
  assert.ok((await play('below', { modelName: 'local' })).paid > 0);
  limit.isReached = true;
  assert.equal((await play('past', { modelName: 'local' })).paid, 0);
  limit.freeModels.push('gpt-4o');
  assert.ok((await play('all-free', { modelName: 'local' })).paid > 0);
});

test('a long history is summarised only once its program continues it', async () => {
  const headers = { 'fastpaca-budget': '1500', 'fastpaca-policy': 'summary' };
  const messages = Array.from({ length: 12 }, (_, n) => [
    user(`Q${n}`),
    assistant(passages(n)),
  ]).flat();
  writer.seen.length = 0;
  for (const isContinued of [false, true]) {
    const answer = telling(`Answer ${messages.length}`);
    model.next.push((seen) => say(seen, answer, { tokens: undefined }));
    messages.push(user('And then?'));
    const response = await post('brought', { model: 'gpt-4o', messages }, headers);
    await summarise(response.headers.get('fastpaca-context') ?? '');
    assert.equal(writer.seen.length > 0, isContinued);
    messages.push(assistant(answer));
  }
});

test('a request that is never cut, or that its provider compacts, takes no summary', async () => {
  const info = { policy: { strategy: 'summary' } };
  const conversation = { summaries: async () => ({}) };
  for (const [cuts, part, reason] of [
    ['never', { type: 'text', text: 'Hi' }, 'uncut'],
    ['ifTooLong', { type: 'compaction', content: 'Gist' }, 'compacted'],
  ] as const) {
    const messages = [{ role: 'assistant', parts: [part] }];
    const planned = { own: { isExact: true, conversation }, info, messages };
    const use = await summaryUseOf({ cuts } as never, planned as never, { model: '' } as never);
    assert.equal(use.receipt.unsummarised, reason);
  }
});
