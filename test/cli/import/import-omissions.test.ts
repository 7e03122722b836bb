/** `fastpaca import` stores each call once, bills tokens, and names the fields that it leaves out. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Spool } from '../../../cli/src/files/spool.ts';
import { parseMap } from '../../../cli/src/formats/map-option.ts';
import type { ImportOptions } from '../../../cli/src/import/index.ts';
import { Plan } from '../../../cli/src/import/plan.ts';
import { readFile } from '../../../cli/src/import/read-files.ts';
import { usageIn } from '../../../cli/src/formats/usage.ts';
import { classifyPart } from '../../../src/messages/tool-parts.ts';
import { Prices, readReport } from '../../../src/prices/index.ts';
import { save } from '../files-fixtures.ts';
import { fileText, TIME, type Sample } from './import-samples.ts';

/** Each conversation as its texts and call ids, the billed calls, and the notes. */
async function read(records: Sample['records'], options: ImportOptions = {}) {
  const plan = new Plan(options, new Spool(16_384));
  try {
    await readFile(save(fileText(records), 'file'), plan, options);
    const all = [...plan.conversations()];
    const chats = all.map((each) =>
      [...plan.messages(each)]
        .map(({ parts }) => parts.map((part) => classifyPart(part).callId || part['text']))
        .map((parts) => parts.join('+'))
        .join(' '),
    );
    const calls = all.flatMap((each) => [...each.calls.values()].flat());
    const billed = await Array.fromAsync(calls, async ({ model, usage }) => {
      const { inputTokens, outputTokens } = await readReport({ usage });
      return `${model} ${inputTokens} ${outputTokens}`;
    });
    return { chats, billed, notes: [...plan.notes.keys()].join('\n') };
  } finally {
    plan.close();
  }
}

/** Reads a file with the map that its refusal offers. */
async function readAsAdvised(records: Sample['records']) {
  const refusal = await read(records).then(JSON.stringify, String);
  const advice = /pass --map '?(.*?)'? to read it/.exec(refusal)?.[1];
  assert.ok(advice !== undefined, refusal);
  return read(records, { map: parseMap(advice) });
}

const [question, answer] = [
  { role: 'user', content: 'q' },
  { role: 'assistant', content: 'a' },
];
const find = { name: 'find', arguments: '{"n": 1}' };
const call = { id: 'c', type: 'function', function: find };
const use = { type: 'tool_use', id: 'c', name: 'find', input: { n: 1 } };
const result = { role: 'tool', tool_call_id: 'c', content: 'ok' };

test('a call that a message has twice is stored once, in any two layouts', async () => {
  const copies = [
    use,
    { ...use, input: {} },
    { type: 'tool_call', tool_call_id: 'c', ...find },
    { type: 'tool_call', ...find },
    { type: 'tool-call', toolCallId: 'c', toolName: 'find', input: { n: 1 } },
    { functionCall: { name: 'find', args: { n: 1 } } },
  ];
  const steps = [
    ...copies.map((copy) => ({ content: [copy], tool_calls: [call] })),
    { function_call: find, tool_calls: [call] },
    { tool_calls: [call, call] },
    { content: [use, call] },
  ];
  for (const step of steps) {
    const { chats } = await read([question, { role: 'assistant', ...step }, result, answer]);
    assert.deepEqual(chats, ['q c c a'], JSON.stringify(step));
  }
});

test('an item that repeats a call is stored once, but an export stays as it is', async () => {
  const item = { type: 'function_call', call_id: 'c', ...find };
  for (const first of [item, { role: 'assistant', tool_calls: [call] }]) {
    assert.deepEqual((await read([question, first, item, result])).chats, ['q c c']);
  }
  const said = { version: 1, role: 'assistant', parts: [call], inserted_at: TIME };
  assert.deepEqual((await read([1, 2].map((seq) => ({ seq, ...said })))).chats, ['c c']);
});

test('equal calls stay if they have ids or results of their own', async () => {
  const other = { role: 'assistant', content: [use], tool_calls: [call, { ...call, id: 'd' }] };
  assert.deepEqual((await read([other])).chats, ['c+d']);
  const twice = { role: 'assistant', content: [use, use], tool_calls: [call, call] };
  assert.deepEqual((await read([twice, result, result])).chats, ['c+c c c']);
});

test('columns of tokens are billed, as spreadsheets and pandas write them', async () => {
  for (const columns of [
    'prompt_tokens;completion_tokens',
    'Tokens In;Tokens Out',
    'usage.input_tokens;usage.output_tokens',
  ]) {
    for (const input of ['1900', '1900.0', '1,900', '1.900', '1 900', ' 1900 ']) {
      const csv = `chat_id;role;content;model;${columns}\n7;user;q;;;\n7;assistant;a;m;${input};50\n`;
      assert.deepEqual(await read(csv), { chats: ['q a'], billed: ['m 1900 50'], notes: '' }, csv);
    }
  }
  const row = { id: 7, ...answer, model: 'm', inputTokens: 9, outputTokens: 1 };
  const wrapped = {
    message: { type: 'ai', data: { content: 'a' } },
    ...row,
    role: undefined,
    content: undefined,
  };
  assert.deepEqual((await read([wrapped])).billed, ['m 9 1']);
  const grouped = await read([row, { ...row, content: 'b' }], { groupBy: 'id' });
  assert.deepEqual(grouped.billed, ['m 9 1', 'm 9 1']);
});

test('a column changes the price as a member of a usage does', async () => {
  const prices = await Prices.load(new Map());
  const counts = { prompt_tokens: '1000', completion_tokens: '100' };
  const cases: [fields: object, usd: number | null][] = [
    [{ audio_tokens: '0', speed: 'standard', max_tokens: '99', budget_tokens: '99' }, 0.0035],
    [{ reasoning_tokens: '50', speed: '41.5', inference_geo: 'NULL' }, 0.0035],
    [{ audio_tokens: '600' }, null],
    [{ 'Audio Tokens': '600.0' }, null],
    [{ 'usage.prompt_tokens_details.audio_tokens': '600' }, null],
    [{ prompt_tokens_details: '{"audio_tokens":600}' }, null],
    [{ input_audio_tokens: '600' }, 0.0212],
    [{ speed: 'fast' }, null],
    [{ inferenceGeo: 'us' }, null],
    [{ web_search_requests: '2' }, null],
    [{ usage: { prompt_tokens: 1000 }, speed: 'fast' }, null],
    [{ usage: { input: 400, input_audio_tokens: 300 } }, null],
    [{ metrics: { prompt_tokens: 1000, prompt_audio_tokens: 600 } }, null],
  ];
  for (const [fields, usd] of cases) {
    const recorded = usageIn({ ...counts, ...fields }) ?? assert.fail();
    const usage = await readReport({ usage: recorded.usage });
    const call = { usage, stampMs: Date.parse('2026-12-01'), ttlSeconds: 0 };
    assert.equal(prices.usdOf('gpt-audio', call), usd, JSON.stringify(fields));
  }
});

test('cached tokens are billed as such if only the details of the input name them', () => {
  for (const row of [
    { prompt_tokens: '1000', prompt_tokens_details: '{"cached_tokens":900}' },
    { input_tokens: 1000, input_token_details: { cache_read: 900 } },
    { metrics: { prompt_tokens: 1000, prompt_tokens_details: { cached_tokens: 900 } } },
  ]) {
    const usage = { input_tokens: 1000, cache_read_tokens: 900 };
    assert.partialDeepStrictEqual(usageIn(row), { usage }, JSON.stringify(row));
  }
});

test('a schema_version that is no text does not stop an import', async () => {
  const { chats } = await read([{ schema_version: { toString: 1 }, messages: [question] }]);
  assert.deepEqual(chats, ['q']);
});

test('reasoning is billed once, and has no note', async () => {
  const cases: [columns: object, output: number][] = [
    [{ reasoning_tokens: 50 }, 100],
    [{ reasoning_tokens: 50, total_tokens: 1150 }, 150],
    [{ reasoning_tokens: 300 }, 400],
    [{ thoughts_token_count: 50 }, 150],
    [{ thoughts_token_count: 50, total_tokens: 1100 }, 100],
  ];
  for (const [columns, output] of cases) {
    const row = { ...answer, model: 'm', prompt_tokens: 1000, completion_tokens: 100, ...columns };
    assert.deepEqual(await read([row]), { chats: ['a'], billed: [`m 1000 ${output}`], notes: '' });
  }
});

test('a row with only a call is not named as empty', async () => {
  const cell = `"${JSON.stringify([call]).replaceAll('"', '""')}"`;
  const head = 'chat_id,role,content,tool_calls,tool_call_id\n7,user,q,,\n';
  assert.equal((await read(`${head}7,assistant,,${cell},\n7,tool,,,c\n`)).notes, '');
  assert.match((await read(`${head}7,assistant,,,\n`)).notes, /stored as empty messages/);
});

test('tokens that are not billed are named', async () => {
  const cases: [record: object, named: string][] = [
    [{ ...answer, tokens: 950 }, '"tokens"'],
    [{ ...question, prompt_tokens: 900 }, '"prompt_tokens"'],
    [{ ...answer, usage: { output: 50 } }, '"usage"'],
    [{ ...answer, prompt_tokens: 900, reply_tokens: 50, max_tokens: 99 }, '"reply_tokens"'],
    [{ ...answer, metadata: { run: { inputTokens: 900 } } }, '"run"'],
    [{ messages: [answer], input_tokens: 9, output_tokens: 5 }, '"input_tokens", "output_tokens"'],
  ];
  for (const [record, named] of cases) {
    assert.equal((await read([record])).notes, `fields with tokens that are not billed: ${named}`);
  }
});

test('fields with text that become metadata are named in one note', async () => {
  const labels = { chat_id: 'c', user_id: 'u', rating: 5, metadata: { topic: 'Orders' } };
  const rows = [
    { ...question, ...labels, quote: 'Earlier' },
    { ...answer, ...labels, steps: [{ tool: 'find' }] },
  ];
  assert.equal(
    (await read(rows)).notes,
    'fields that are stored as metadata, which windows leave out: "quote", "steps"',
  );
  assert.match((await read([{ messages: [question], reply: 'a' }])).notes, /: "reply"$/);
  const map = parseMap('role=who,text=said.0');
  assert.match((await read([{ who: 'user', said: ['q', 'More'] }], { map })).notes, /: "said"$/);
  const silent = [{ who: 'user', said: [''], file: 'Letter' }];
  assert.match((await read(silent, { map })).notes, /not stored: .*"file"/);
});

test('mapped rows keep their calls, results and tokens', async () => {
  const cell = `"${JSON.stringify([call]).replaceAll('"', '""')}"`;
  const csv = `who,said,tool_calls,tool_call_id\nuser,q,,\nbot,,${cell},\ntool,ok,NULL,c\nbot,a,,\n`;
  const map = parseMap('role=who,text=said');
  assert.deepEqual((await read(csv, { map })).chats, ['q c c a']);
  assert.deepEqual((await read('who,said,tool_calls\nbot,a,2\n', { map })).chats, ['a']);
  await assert.rejects(
    read('who,said,n\nbot,a,2\n', { map: { ...map, calls: 'n' } }),
    /"n" has no calls/,
  );
  const tools = {
    did: [{ call_id: 'c', tool: 'find', args: {} }],
    saw: [{ call_id: 'c', output: {} }],
  };
  const steps = [
    { who: 'user', said: 'q' },
    { who: 'bot', said: 'Wait', ...tools, model: 'm', metrics: { prompt_tokens: 9 } },
  ];
  assert.deepEqual(await readAsAdvised([{ id: 'r', steps }]), {
    chats: ['q Wait+c c'],
    billed: ['m 9 0'],
    notes: '',
  });
  const pairs = { map: parseMap('conversation=n,question=q,answer=a,calls=did,results=saw') };
  const row = { n: 1, q: 'q', a: 'a', ...tools };
  assert.deepEqual((await read([row, row], pairs)).chats, ['q c c a q c c a']);
});

test('a mapped object of nodes is a tree with its branches', async () => {
  const node = (parent: string, who: string, text: string) => ({ parent, post: { who, text } });
  const nodes = {
    root: { parent: null, post: null },
    3: node('root', 'user', 'q'),
    1: node('3', 'bot', 'b'),
    2: node('3', 'bot', 'a'),
  };
  assert.deepEqual((await readAsAdvised([{ id: 't', nodes }])).chats, ['q a', 'q b']);
  const map = parseMap('messages=nodes,role=post.kind,text=post.body');
  await assert.rejects(read([{ nodes }], { map }), /--map names the field "post.body"/);
});

test('a call of Claude Code whose last entry has no reason to stop is unfinished', async (t) => {
  const entry = (uuid: string, id: string, stop_reason: string | null) => {
    const usage = { input_tokens: 9, output_tokens: 1 };
    const message = { id, role: 'assistant', model: 'm', content: uuid, stop_reason, usage };
    return { type: 'assistant', sessionId: 's', uuid, parentUuid: null, timestamp: TIME, message };
  };
  const entries = [
    entry('a', 'ended', null),
    entry('b', 'ended', 'end_turn'),
    entry('c', 'stopped', null),
  ];
  const plan = new Plan({}, new Spool(16_384));
  t.after(() => plan.close());
  await readFile(save(fileText(entries), 'file'), plan, {});
  const calls = [...plan.conversations()].flatMap((each) => [...each.calls.values()].flat());
  assert.deepEqual(
    calls.map(({ usage }) => usage['unfinished']),
    [undefined, true],
  );
});

test('an unreadable tool call is skipped with a note, in each layout', async () => {
  const text = { type: 'text', text: 'a' };
  const steps = [
    ...[{}, 'find', { args: {} }, { function: {} }].map((each) => ({
      ...answer,
      tool_calls: [each],
    })),
    { ...answer, toolCalls: [{}] },
    { ...answer, function_call: {} },
    { ...answer, function_call: 'find(' },
    { type: 'ai', data: { content: 'a', tool_calls: [{}] } },
    { type: 'ai', data: { content: 'a', additional_kwargs: { tool_calls: [{}] } } },
    ...[
      { type: 'tool_use' },
      { type: 'tool_call', value: 'find(' },
      { type: 'tool_call', arguments: {} },
      { type: 'tool_call', tool_call: {} },
    ].map((part) => ({ role: 'assistant', content: [text, part] })),
  ];
  for (const step of steps) {
    const { chats, notes } = await read([question, step]);
    assert.deepEqual(
      [chats, notes.split('\n').at(-1)],
      [['q a'], 'unreadable tool calls are skipped'],
      JSON.stringify(step),
    );
  }
});

test('the calls beside an unreadable one are kept', async () => {
  const map = parseMap('role=who,text=said');
  const files = [
    await read([question, { ...answer, tool_calls: [{}, call] }]),
    await read([question, { from: 'function_call', value: JSON.stringify([{}, find]) }]),
    await read([{ who: 'bot', said: 'a', tool_calls: [call, {}] }], { map }),
    await read([{ who: 'bot', said: 'a', did: [{}] }], { map: { ...map, calls: 'did' } }),
  ];
  assert.deepEqual(
    files.flatMap(({ chats }) => chats),
    ['q a+c', 'q call', 'a+c', 'a'],
  );
  for (const { notes } of files) assert.match(notes, /unreadable tool calls are skipped/);
});

test('a call without a name is kept if a result can name its id', async () => {
  const { chats } = await read([question, { ...answer, tool_calls: [{ id: 'c' }] }, result]);
  assert.deepEqual(chats, ['q a+c c']);
});

test('the text of a Gemini CLI message that is listed again is not named as left out', async () => {
  for (const field of ['content', 'parts']) {
    const listed = { id: 'm', type: 'gemini', [field]: [{ text: 'Let me look.' }] };
    const grown = { ...listed, toolCalls: [{ id: 'c', name: 'find', args: { n: 1 } }] };
    const { chats, notes } = await read([{ sessionId: 's', projectHash: 'p' }, listed, grown]);
    assert.deepEqual(chats, ['Let me look. c']);
    assert.doesNotMatch(notes, /not stored/, field);
  }
});
