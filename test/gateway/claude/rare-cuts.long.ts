/** Rarer histories of the Messages API in a cut or a window. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { upstreamFor } from '../../../src/models/summaries/summary-router.ts';
import { refuse, say } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import {
  answer as answerWith,
  assistant,
  blocksOf,
  faultOf,
  MARK,
  REQUEST,
  result,
  startClaude,
  text,
  thought,
  use,
  user,
  type Json,
} from './setup.ts';

const { url, got, create, model, last, get, post } = await startClaude();
const filler = (name: string) => `${name} ${'some more words about the weather '.repeat(30)}`;
const all = (): Json[] => got()['messages'].flatMap(blocksOf);
const sent = () => JSON.stringify(got()['messages']);
const headers = { 'fastpaca-budget': '1500' };
const steps = (from: number, n: number, more = {}) =>
  Array.from({ length: n }, (_, i) => [
    assistant({ ...use(`toolu_${from + i}`), ...more }),
    user(result(`toolu_${from + i}`, filler(`F${i}`))),
  ]).flat();
const chat = (n: number) =>
  Array.from({ length: n }, (_, i) => (i % 2 ? assistant : user)(text(filler(`M${i}`))));

for (const base of ['/v1/apps', '/v1/contexts']) {
  test(`${base}: a task that shares its message with a result stays`, async () => {
    const messages = [
      user(text('Delete all old files.')),
      assistant(use('toolu_0')),
      user(result('toolu_0', 'interrupted'), text('STOP, delete nothing. Only list them.')),
      ...steps(1, 10),
      assistant(text('Shall I go on?')),
      user(text('Yes.')),
      ...steps(11, 10),
    ];
    const { faults } = await create(`${base}/mixed`, { messages }, () => [text('A')], { headers });
    assert.deepEqual(faults, []);
    assert.ok(got()['messages'].length < messages.length);
    assert.ok(sent().includes('STOP'), `lost; the model has: ${sent().slice(0, 150)}`);
  });

  test(`${base}: a call made by code keeps the code that made it`, async () => {
    const code = {
      type: 'server_tool_use',
      id: 'srvtoolu_1',
      name: 'code_execution',
      input: { code: 'loop' },
    };
    const caller = { type: 'code_execution_20250825', tool_id: code.id };
    const messages = [
      user(text('Read all.')),
      assistant(code, { ...use('toolu_0'), caller }),
      user(result('toolu_0')),
      ...steps(1, 20, { caller }),
    ];
    const { faults } = await create(`${base}/code`, { messages }, () => [text('A')], { headers });
    assert.deepEqual(faults, []);
    assert.ok(
      !all().some((b) => b['caller']) || all().some((b) => b['id'] === code.id),
      'caller.tool_id names a block that is gone',
    );
  });

  test(`${base}: the result of a server tool keeps its call`, async () => {
    const messages: Json[] = [user(text('Search and read.'))];
    for (let i = 0; i < 20; i++) {
      const found =
        i === 0
          ? []
          : [{ type: 'web_search_tool_result', tool_use_id: `srvtoolu_${i - 1}`, content: [] }];
      messages.push(
        assistant(
          ...found,
          { type: 'server_tool_use', id: `srvtoolu_${i}`, name: 'web_search', input: {} },
          use(`toolu_${i}`),
        ),
        user(result(`toolu_${i}`, filler('F'))),
      );
    }
    const { faults } = await create(`${base}/server`, { messages }, () => [text('A')], { headers });
    assert.deepEqual(faults, []);
    const ids = new Set(all().map((b) => b['id']));
    assert.deepEqual(
      all().filter((b) => b['tool_use_id'] && !ids.has(b['tool_use_id'])),
      [],
    );
  });
}

test(`a compaction that is followed by text stays in a cut`, async () => {
  const messages = [
    user(text('Q')),
    assistant({ type: 'compaction', content: 'Ada wants a refund.' }, text('Go on.')),
    ...chat(21),
  ];
  await create(
    `/v1/apps/compact`,
    { model: `compact`, messages, context_management: { edits: [{ type: 'compact_20260112' }] } },
    () => [text('A')],
    { charsMax: 12_000 },
  );
  assert.ok(sent().includes('Ada wants'));
});

test('a stored history with an edit that frees nothing is not refused in each turn', async () => {
  const counts: string[] = [];
  for (const edits of [[], [{ type: 'clear_tool_uses_20250919' }]]) {
    let refused = 0;
    const starts = new Set<string>();
    for (let turn = 1; turn <= 30; turn++) {
      const { faults } = await create(
        `/v1/contexts/loop-${edits.length}`,
        {
          model: `claude-haiku-4-5-${edits.length}`,
          messages: [user(text(filler(`Q${turn}`)))],
          context_management: { edits },
        },
        () => [text(`A${turn}`)],
        { charsMax: 12_000 },
      );
      refused += faults.length;
      starts.add(JSON.stringify(got()['messages'].slice(0, 3)));
    }
    const { token_budget } = await get(`loop-${edits.length}/context`);
    counts.push(`${refused} refusals, ${starts.size} prefixes, budget ${token_budget}`);
  }
  assert.ok(parseInt(counts[1] ?? '') < 5, counts.join(' | '));
});

test('thinking that was refused once is not sent again in each turn', async () => {
  const forged = assistant({ type: 'thinking', thinking: 'Hm', signature: 'other' }, text('A'));
  const base = '/v1/contexts/again';
  await create(base, { messages: [user(text('Q')), forged, user(text('More'))] }, (seen) => [
    thought(seen),
    use('toolu_0'),
  ]);
  const seen: string[] = [];
  for (let i = 1; i <= 6; i++) {
    const { faults } = await create(base, { messages: [user(result(`toolu_${i - 1}`))] }, (s) => [
      thought(s),
      use(`toolu_${i}`),
    ]);
    seen.push(
      `${faults.length} refused/${all().filter((b) => b['type'] === 'thinking').length} thoughts`,
    );
  }
  assert.deepEqual(
    seen,
    [1, 2, 3, 4, 5, 6].map((count) => `0 refused/${count} thoughts`),
  );
});

test('Chat Completions with an edit of thinking still obeys Fastpaca-Budget', async () => {
  const messages = Array.from({ length: 21 }, (_, i) => ({
    role: i % 2 ? 'assistant' : 'user',
    content: filler(`M${i}`),
  }));
  model.next.push((seen) => say(seen, 'A'));
  await post(
    'chat-edit',
    { messages, context_management: { edits: [{ type: 'clear_thinking_20251015' }] } },
    headers,
  );
  assert.ok(got()['messages'].length < 21, `${got()['messages'].length} messages`);
});

test('a cut that drops thinking changes no number of a call', async () => {
  const messages = [
    ...chat(21),
    assistant(
      { type: 'thinking', thinking: 'Hm', signature: 'old' },
      { ...use('toolu_1'), input: { id: 'BIG' } },
    ),
    user(result('toolu_1')),
  ];
  const body = JSON.stringify({ ...REQUEST, messages }).replace('"BIG"', '1234567890123456789');
  model.next.push(
    (seen) => refuse(seen, String(faultOf(seen))),
    (seen) => answerWith(seen, [text('A')]),
  );
  await (
    await fetch(`${url}/v1/apps/big/v1/messages`, {
      method: 'POST',
      body,
      headers: { ...headers, 'content-type': 'application/json' },
    })
  ).text();
  assert.equal(/"id":(\d+)/.exec(last().text)?.[1], '1234567890123456789');
});

test('marks inside a document or a search result count among the four', async () => {
  for (let i = 1; i <= 6; i++) {
    const document = {
      type: 'document',
      source: { type: 'content', content: [text(`D${i}`, { cache_control: MARK })] },
    };
    model.next.push((seen) => answerWith(seen, [text(`A${i}`)]));
    await call(`${url}/v1/contexts/deep/v1/messages`, 'POST', {
      ...REQUEST,
      messages: [user(document, text(`Q${i}`))],
    });
  }
  const marks = sent().split('"cache_control"').length - 1;
  assert.ok(marks <= 4, `${marks} marks`);
});

test('the summary of a model that only the first upstream lists is written there', async () => {
  const upstream = (api: string, id: string) => ({
    api,
    hasKey: true,
    sizes: { list: { ids: async () => [id] } },
  });
  const chosen = await upstreamFor(
    'claude-private-bedrock',
    [
      upstream('openai', 'claude-private-bedrock'),
      upstream('anthropic', 'claude-haiku-4-5'),
    ] as never,
    null,
  );
  assert.equal(chosen?.api, 'openai');
});

test('context_management of the Responses API comes before a cut too', async () => {
  const input = Array.from({ length: 21 }, (_, i) => ({
    role: i % 2 ? 'assistant' : 'user',
    content: filler(`M${i}`),
  }));
  const request = { model: 'gpt-4o', input, context_management: [{ type: 'compaction' }] };
  await call(`${url}/v1/apps/responses-edit/responses`, 'POST', request, headers);
  assert.deepEqual(got()['input'], input);
});
