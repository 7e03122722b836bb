/** `fastpaca why` and its trace, against a real node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createClient, type NewMessage } from '../../sdk/src/index.ts';
import { tracePhrase } from '../../cli/src/diagnostics/why.ts';
import { startCluster, until } from '../support/processes.ts';
import { execute, ROOT } from '../support/programs.ts';
import { longAnswer } from '../sdk/long-answer.ts';

const cluster = await startCluster(1, {});
const env = { FASTPACA_URL: cluster.node(0).url };
const client = createClient({ baseUrl: env.FASTPACA_URL });
const cli = (...args: string[]) => execute('cli/fastpaca.js', args, { cwd: ROOT, env });

const user = (content: string): NewMessage => ({ role: 'user', content });
const ANSWER: NewMessage = { role: 'assistant', content: 'Noted.' };

/** Each answer as its seq and the values of its verdict. */
async function verdicts(id: string, phrase = 'b-204'): Promise<string[]> {
  const { answers } = await tracePhrase(client, { id, phrase });
  return answers.map(({ seq, verdict }) => [seq, ...Object.values(verdict).map(String)].join(' '));
}

test('the command names the cut that removed a phrase', async () => {
  const chat = client.context('cut', { policy: { strategy: 'last_n', config: { limit: 6 } } });
  for (const text of ['Hello', 'It is B-204.', 'Thanks', 'Bye', 'My number?']) {
    await chat.append(user(text));
    await chat.append(ANSWER);
  }
  assert.deepEqual(await verdicts('cut'), [
    '4 had 3',
    '6 had 3',
    '8 lost 3 last_n 7',
    '10 lost 3 last_n 7',
  ]);
  const { out } = await cli('why', 'cut', 'b-204');
  assert.match(out, /^The model did not have it for 2 of 4 answers\.\n.* removed message 3\./);
  assert.match(
    out,
    /That cut came with message 7, on .*, and kept \d of 7 messages\.[^]*raise the policy's limit/,
  );
  assert.match(out, /#3 .* user: It is B-204\.\n\nHad it\. [^]*#6 [^]*Did not have it\. [^]*#8 /);
  const empty = await cli('why', 'cut', ' ');
  assert.deepEqual([empty.code, /must not be empty/.test(empty.err)], [2, true]);
  assert.deepEqual(await verdicts('cut', 'text'), []);
});

test('commands do not take the stored window for a request that differed from it', async () => {
  const marked = (sent: number, kept: number, count: number): NewMessage => ({
    ...ANSWER,
    metadata: { fastpaca_answer: { count, differs: { sent, kept } } },
  });
  const chat = client.context('own', {});
  await chat.append([user('It is B-204.'), ANSWER, ANSWER, marked(9, 9, 2), user('More')]);
  await chat.append([...Array.from({ length: 5 }, () => ANSWER), marked(12, 8, 6)]);
  const cut = [6, 7, 8, 9, 10, 11].map((seq) => `${seq} differed 12 8`);
  assert.deepEqual(await verdicts('own'), ['2 had 1', '3 differed 9 9', '4 differed 9 9', ...cut]);
  const { out } = await cli('why', 'own', 'b-204');
  assert.match(
    out,
    /^The model had it for 1 of 1 answer with a known window\.\nFor 8 answers, the model got a req/,
  );
  assert.match(out, /Unknown\. [^]*#3 .* 9 messages [^]*#11 .* 8 of 12 messages /);
  assert.doesNotMatch(out, /has it now/);

  for (const more of [[], ['--explain'], ['--for', 'openai']]) {
    const shown = await cli('window', 'own', '--at-version', '5', ...more);
    assert.match(
      shown.err,
      /never sent for answer #6\. .* different request, cut to 8 of 12 messages/,
    );
    assert.doesNotMatch(shown.out, /model sees/);
  }
  assert.equal((await cli('window', 'own', '--at-version', '1')).err, '');
  assert.match((await cli('window', 'own')).err, /This is the stored window/);
});

test('a cut of a window that was out of tokens names the budget', async () => {
  const chat = client.context('tokens', { token_budget: 1000 });
  for (const text of ['It is B-204.', 'More']) {
    await chat.append([{ ...user(text), token_count: 400 }, ANSWER]);
  }
  assert.match((await cli('why', 'tokens', 'b-204')).out, /budget was\s+1,000[^]*raise the budget/);
});

test('commands tell what the summary of the policy covers, and that one is owed', async () => {
  const long = (content: string) => user(content + ' word'.repeat(400));
  const messages = [{ role: 'system', content: 'rules' }, long('It is B-204, in Rome.'), ANSWER];
  const args = ['import', '-', '--id', 'policy', '--policy', 'summary', '--budget', '1000'];
  await execute('cli/fastpaca.js', args, { cwd: ROOT, env, input: JSON.stringify({ messages }) });
  const chat = client.context('policy');
  const output = async (name: string, ...rest: string[]) =>
    (await cli(name, 'policy', ...rest)).out.replace(/\s+/g, ' ');
  await chat.append([long('More'), ANSWER]);
  assert.match(await output('why', 'b-204'), /cut removed message 2.*budget\. A summary .* owed/);
  assert.match(await output('window'), /version \d+ A summary .* is still owed\. $/);
  await chat.compactWith(() => 'It is B-204.');
  await chat.append([user('Next'), ANSWER]);
  assert.match(await output('why', 'b-204'), /has it now, in the summary\..* up to #2\./);
  assert.match(
    await output('why', 'rome'),
    /without the phrase took the place of message 2.*summary_tokens/,
  );
  assert.match(await output('window'), /rules .* It is B-204\. .* More .* up to #2\. $/);
  assert.match(
    await output('window', '--explain'),
    /#1 in .*#2 summarised .*#3 in .* up to #2\. $/,
  );
  await chat.append([long('Again'), ANSWER]);
  await chat.compactWith(() => 'Nothing.');
  await chat.append([user('Last'), ANSWER]);
  assert.match(await output('why', 'b-204'), /replaced the summary without keeping the phrase/);
  await output('compact', 'All of it.', '--keep', '2');
  assert.match(await output('window'), /rules .* All of it\. .* Last .* up to #9\. $/);
});

test('a summary keeps a phrase until a later compaction drops it', async () => {
  const chat = client.context('summary', {});
  await chat.append([user('It is B-204.'), ANSWER]);
  await chat.compact([user('Her number is B-204.')]);
  await chat.append([user('Thanks'), ANSWER]);
  await chat.compact([user('She has a booking.')]);
  await chat.append([user('My number?'), ANSWER]);
  assert.deepEqual(await verdicts('summary'), ['2 had 1', '4 had null', '6 lost null compact 6']);
});

test('edits add and remove a phrase, and removals delete it', async () => {
  const chat = client.context('edit', {});
  await chat.append([user('It is B-204.'), ANSWER]);
  await chat.replace(1, user('It is C-999.'));
  await chat.append(ANSWER);
  await chat.remove(1);
  await chat.append(ANSWER);
  assert.deepEqual(await verdicts('edit'), ['2 had 1', '3 lost 1 edit 3', '4 lost 1 edit 3']);
  assert.deepEqual(await verdicts('edit', 'C-999'), ['2 unsaid', '3 had 1', '4 lost 1 removal 5']);
});

test('a shortened result keeps its head and loses its middle', async () => {
  const config = { max_result_tokens: 200 };
  const chat = client.context('result', { policy: { strategy: 'skip_parts', config } });
  const call = { toolCallId: 'call_1', name: 'track' };
  const filler = 'Scanned at the depot. '.repeat(200);
  await chat.append([
    { role: 'assistant', parts: [{ type: 'tool_call', ...call, input: {} }] },
    {
      role: 'tool',
      parts: [{ type: 'tool_result', ...call, output: `A-17 ${filler}B-204 ${filler}` }],
    },
  ]);
  await chat.append(ANSWER);
  assert.deepEqual(await verdicts('result', 'A-17'), ['3 had 2']);
  assert.deepEqual(await verdicts('result'), ['3 lost 2 max_result_tokens 2']);
});

test('a message that a refill returned is in the window again, until its next cut', async () => {
  const chat = client.context('refill', { token_budget: 1000 });
  const turn = async (text: string): Promise<void> => {
    await chat.append({ ...user(text), token_count: 400 });
    await chat.append(ANSWER);
  };
  for (const text of ['It is B-204.', 'Yes, B-204.']) await turn(text);
  await chat.replace(3, { ...user('Yes.'), token_count: 400 });
  await chat.update({ token_budget: 100_000 });
  await turn('More');
  assert.match(
    (await cli('window', 'refill', '--explain')).out,
    /#1 +in +400 +returned at version 6/,
  );
  await chat.update({ token_budget: 1000 });
  await turn('My number?');
  assert.deepEqual(await verdicts('refill'), [
    '2 had 1',
    '4 had 3',
    '6 had 1',
    '8 lost 1 last_n 8',
  ]);
});

test('the newest window is traced and explained with the settings of now', async () => {
  const chat = client.context('now', { token_budget: 100_000 });
  const others = Array.from({ length: 1001 }, () => user('More'));
  await chat.update({ policy: { strategy: 'manual' } });
  await chat.append([user('It is B-204.'), ...others.slice(0, 500)]);
  const { version } = await chat.append(others.slice(500));
  const { config_revision: revision } = await chat.update({ token_budget: 100 });
  assert.equal((await tracePhrase(client, { id: 'now', phrase: 'B-204' })).now?.state, 'lost');
  const shown = async (...args: string[]) =>
    (await cli('window', 'now', '--explain', ...args)).out.match(/^ *#\d+ +in /gm)?.length;
  await chat.update({ token_budget: 1 });
  assert.equal(await shown(), 1);
  assert.equal(await shown('--at-version', `${version}`), 1002);
  const { messages } = await chat.window({ at_version: version, config_revision: revision });
  assert.equal(
    await shown('--at-version', `${version}`, '--config-revision', `${revision}`),
    messages.length,
  );
});

test('the first steps of a long answer leave before the rest of it', async () => {
  const chat = client.context('steps', { token_budget: 2000 });
  await chat.append([user('Plan a trip.'), longAnswer(12)]);
  await chat.append(ANSWER);
  assert.deepEqual(await verdicts('steps', 'result 11.'), ['3 had 2']);
  assert.deepEqual(await verdicts('steps', 'result 0.'), ['3 lost 2 steps 2']);
  assert.match((await cli('why', 'steps', 'result 0.')).out, /the first steps of message 2/);
  assert.match((await cli('window', 'steps', '--explain')).out, /#2 +in part .* first steps cut/);
  await chat.compact([]);
  await chat.append(ANSWER);
  assert.equal((await verdicts('steps', 'result 0.')).at(-1), '4 lost 2 steps 2');
});

test('a newest result that exceeds the budget is shortened, not left out', async () => {
  const chat = client.context('floor', { token_budget: 1000 });
  const filler = 'Scanned at the depot. '.repeat(500);
  const call = { toolCallId: 'call_1', name: 'track' };
  await chat.append([
    user('Where is it?'),
    { role: 'assistant', parts: [{ type: 'tool_call', ...call, input: {} }] },
    { role: 'tool', parts: [{ type: 'tool_result', ...call, output: `${filler}B-204 ${filler}` }] },
  ]);
  assert.match((await cli('window', 'floor', '--explain')).out, /#3 +in part .* shortened to fit/);
  await chat.append(ANSWER);
  assert.match((await cli('why', 'floor', 'B-204')).out, /shortened the tool result in message 3/);
});

test('a window has a phrase only where `find` would find it', async () => {
  const rows = Array.from({ length: 200 }, (_, i) => ({ status: `Scan ${i}` }));
  const output = JSON.stringify({ to: 'Köln', rows, by: 'a\\b' }).replace('ö', '\\u00f6');
  const [call, id] = [{ toolCallId: 'call_1', name: 'track' }, '12345678901234567890'];
  const file = { type: 'file', url: `data:image/png;base64,${'QUJD'.repeat(20_000)}` };
  const config = { max_result_tokens: 200 };
  const chat = client.context('agree', { policy: { strategy: 'skip_parts', config } });
  const input = { id: (JSON as JSON & { rawJSON(text: string): unknown }).rawJSON(id) };
  await chat.append([
    { role: 'user', parts: [{ type: 'text', text: 'Straße', state: 'done' }, file] },
    { role: 'assistant', parts: [{ type: 'tool_call', ...call, input }] },
    { role: 'tool', parts: [{ type: 'tool_result', ...call, output }] },
  ]);
  const present = ['STRASSE', id, 'Ko\u0308ln', 'a\\b', 'scan 199'];
  for (const phrase of [...present, 'done', 'status', 'not shown', 'attachments', 'track']) {
    const { now, mentions } = await tracePhrase(client, { id: 'agree', phrase });
    const expected = present.includes(phrase) ? ['had', 1] : ['unsaid', 0];
    assert.deepEqual([now?.state, mentions.length], expected, phrase);
  }
});

test('the note of a masked result has no phrase', async () => {
  const policy = { strategy: 'skip_parts', config: { mask: true } } as const;
  const chat = client.context('masked', { policy, token_budget: 1000 });
  for (const toolCallId of ['a', 'b', 'c', 'd']) {
    const [call, output] = [{ toolCallId, name: 'track' }, 'Scanned at the depot. '.repeat(60)];
    await chat.append([
      user('Track it.'),
      { role: 'assistant', parts: [{ type: 'tool_call', ...call, input: {} }] },
      { role: 'tool', parts: [{ type: 'tool_result', ...call, output }] },
      ANSWER,
    ]);
  }
  assert.match(JSON.stringify(await chat.window()), /older/);
  assert.match((await cli('why', 'masked', 'older')).out, /^No message has this phrase\./);
});

test('pages lead from the newest answers to the oldest', async () => {
  const answers = Array.from({ length: 35 }, () => ANSWER);
  await client.context('long', {}).append([user('B-204'), ...answers]);
  const query = { id: 'long', phrase: 'B-204' };
  const newest = await tracePhrase(client, query);
  assert.deepEqual([newest.answers.length, newest.next_to_seq], [30, 6]);
  const oldest = await tracePhrase(client, { ...query, toSeq: 6 });
  assert.deepEqual([oldest.answers.length, oldest.next_to_seq], [5, null]);
});

test('a fork is traced, and an empty conversation has nothing', async () => {
  const source = client.context('source', {});
  await source.append([user('It is B-204.'), ANSWER]);
  await (await source.fork('fork')).append(ANSWER);
  assert.equal((await verdicts('fork')).at(-1), '3 had 1');
  await client.request({ method: 'PUT', path: '/contexts/empty', body: { token_budget: 1000 } });
  assert.match((await cli('why', 'empty', 'B-204')).out, /^No message has this phrase\./);
});

test('edited texts are searched in the newest 2,000 messages', async () => {
  const chat = client.context('far', {});
  await chat.append([user('It is B-204.'), ANSWER]);
  await chat.replace(1, user('Never mind.'));
  const found = [];
  for (const count of [999, 999, 1]) {
    await chat.append(Array(count).fill(user('More')));
    found.push((await verdicts('far')).length);
  }
  assert.deepEqual(found, [1, 1, 0]);
});

test('a window with an erased message is unknown, and later ones are traced', async () => {
  const chat = client.context('erased', {});
  await chat.append([user('It is B-204.'), user('My card is 4111.'), ANSWER]);
  await chat.remove(2, { erase: true });
  await chat.append(ANSWER);
  await until('the erasure', () =>
    chat.window({ at_version: 2 }).then(
      () => false,
      () => true,
    ),
  );
  assert.deepEqual(await verdicts('erased'), ['3 unavailable', '4 had 1']);
  assert.deepEqual(await verdicts('erased', '4111'), []);
});

test('an explained window has the calibrated tokens of its sum', async () => {
  const chat = client.context('units', {});
  const tokens = 300;
  for (let i = 1; i <= 3; i++) {
    const { version } = await chat.append({ ...user('Hello'), token_count: tokens });
    await chat.usage({ version, input_tokens: 2 * i * tokens });
  }
  const { out } = await cli('window', 'units', '--explain');
  assert.match(out, /#3 +in +600 [^]*3 messages: 1,800 of/);
});

test('a phrase that the model got through recall counts as seen, unless the quote lacks it', async () => {
  const policy = { strategy: 'last_n', config: { limit: 4, recall_tokens: 120 } } as const;
  const chat = client.context('recalled', { policy });
  const long = `My locker is B-204. ${'It rains all day. '.repeat(300)}The code is 7391.`;
  for (const text of [long, 'Hello', 'Thanks', 'Which locker is mine?']) {
    await chat.append(user(text));
    await chat.append(ANSWER);
  }
  assert.deepEqual((await verdicts('recalled')).slice(-2), ['6 lost 1 last_n 5', '8 had 1 true']);
  const why = async (phrase: string) => (await cli('why', 'recalled', phrase)).out;
  assert.match(
    await why('b-204'),
    /Had it\. The window had it in a passage recalled from message 1/,
  );
  assert.match(await why('7391'), /Did not have it\..* Recall quoted only another part of it\./);
  assert.match(await why('background'), /^No message has this phrase/);

  const { out } = await cli('window', 'recalled');
  assert.match(out, /user +recalled from #1\b[^]*B-204[^]*Which locker[^]*Recall quotes 1 earlier/);
  assert.doesNotMatch(out, /compacted|summary/);
  const explained = (await cli('window', 'recalled', '--explain')).out;
  assert.match(explained, /#1 +recalled .*\n[^]*Recall quotes 1 earlier/);
});

test('import sets recall_tokens with its policy', async () => {
  const policy = '{"strategy":"last_n","config":{"recall_tokens":500}}';
  await cli('import', 'samples/conversations.jsonl', '--policy', policy, '--budget', '2000');
  const { config } = (await client.context('travel-3').info()).policy;
  assert.partialDeepStrictEqual(config, { recall_tokens: 500 });
});
