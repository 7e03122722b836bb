/** A request with the token of a paused turn reaches the model with the paused request's messages. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { LruCache } from '../../../src/base/lru-cache.ts';
import { encodeMessage, refuse, send, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { assistant, REQUEST, startClaude, text, user, type Json } from './setup.ts';

const { model, url, got } = await startClaude();
const THINKING = { type: 'thinking', thinking: 'Hm.', signature: 's' };
const SEARCH = { type: 'server_tool_use', id: 'srvtoolu_1', name: 'web_search', input: {} };
const piece = (n: number) => text(`Piece ${n}.${' The harbour was busy.'.repeat(200)}`);
const historyOf = (turns: number) => [
  ...Array.from({ length: turns }, (_, i) => [
    user(text(`Question ${i}.${' Ships come and go.'.repeat(9)}`)),
    assistant(THINKING, text(`Answer ${i}.${' Ships come and go.'.repeat(9)}`)),
  ]).flat(),
  user(text('Write the report.')),
];

const resumption = (token: string) => ({ resumption: { token } });
const credit = (token: string) => ({ fallback_credit_token: token });
const PAUSES = {
  limit: { reason: 'max_tokens', members: resumption, blocks: (n: number) => [THINKING, piece(n)] },
  tool: {
    reason: 'pause_turn',
    members: resumption,
    blocks: (n: number) => [piece(n), { ...SEARCH, id: `s${n}` }],
  },
  refusal: { reason: 'refusal', members: credit, blocks: (n: number) => [piece(n)] },
  empty: { reason: 'refusal', members: credit, blocks: () => [] },
};

function stopping(content: Json[], stop_reason: string, stop_details: Json | null) {
  return (seen: Seen) => {
    const tokens = { input_tokens: seen.text.length >> 1, output_tokens: 9 };
    const { body, events } = encodeMessage(content, { id: '1', tokens });
    const delta = { stop_reason, stop_details };
    const end = { type: 'message_delta', delta, usage: tokens };
    send(seen, { body: { ...body, ...delta }, events: events.with(-2, end) });
  };
}

async function post(path: string, request: Json): Promise<Json[]> {
  const body = { ...REQUEST, system: 'Be brief.', ...request };
  const answer = await call(`${url}/v1/${path}/v1/messages`, 'POST', body, {
    'fastpaca-budget': '2000',
  });
  assert.equal(answer.status, 200, answer.text);
  return got()['messages'];
}

for (const base of ['apps', 'contexts']) {
  for (const [name, { reason, members, blocks }] of Object.entries(PAUSES)) {
    for (const shape of ['whole', 'cut', 'shortened']) {
      test(`a ${shape} request is resumed three times (${base}, ${name})`, async (t) => {
        // Another node has only the receipt.
        if (name !== 'empty') forgetPauses(t);
        const path = `${base}/${name}-${shape}`;
        const history = historyOf(shape === 'whole' ? 10 : 40);
        const request = { model: `claude-${base}-${name}-${shape}`, stream: shape === 'cut' };
        const pause = (n: number) => model.next.push(stopping(blocks(n), reason, members(`t${n}`)));
        if (shape === 'shortened')
          model.next.push((seen) => refuse(seen, 'prompt is too long: 2000 tokens > 1200 maximum'));
        pause(0);
        const paused = await post(path, { ...request, messages: history });
        assert.equal(paused.length === history.length, shape === 'whole');

        const content: Json[] = [];
        for (const n of [0, 1, 2]) {
          content.push(...blocks(n));
          const answer = content.length === 0 ? [] : [assistant(...content)];
          pause(n + 1);
          const resuming = { ...request, ...members(`t${n}`), messages: [...history, ...answer] };
          assert.deepEqual(await post(path, resuming), [...paused, ...answer], `piece ${n}`);
        }
      });
    }
  }

  test(`a cut keeps a turn that was paused without a token as it came (${base})`, async () => {
    const history = historyOf(40);
    const content = [THINKING, piece(0), SEARCH];
    model.next.push(stopping(content, 'pause_turn', null));
    await post(`${base}/plain`, { messages: history });
    const messages = [...history, assistant(...content)];
    assert.deepEqual((await post(`${base}/plain`, { messages })).slice(-2), messages.slice(-2));
  });

  test(`a thread resumes its turn without a message (${base})`, async () => {
    const turn = [user(text('Search.')), assistant(SEARCH)];
    model.next.push(stopping([SEARCH], 'pause_turn', null));
    await post(`${base}/thread`, { messages: turn.slice(0, 1), thread: { type: 'create' } });
    const thread = { type: 'continue', previous_message_id: 'msg_1' };
    const sent = await post(`${base}/thread`, { messages: [], system: undefined, thread });
    assert.deepEqual(sent, base === 'apps' ? [] : turn);
  });
}

test('a program that sends only its question resumes with the same window', async () => {
  await post('contexts/new', { messages: historyOf(40) });
  const question = user(text('And now?'));
  model.next.push(stopping([piece(0)], 'max_tokens', resumption('t')));
  const paused = await post('contexts/new', { messages: [question] });
  const answer = assistant(piece(0));
  const resuming = { ...resumption('t'), messages: [question, answer] };
  assert.deepEqual(await post('contexts/new', resuming), [...paused, answer]);
});

function forgetPauses(t: TestContext): void {
  // oxlint-disable-next-line typescript/unbound-method
  const { get } = LruCache.prototype;
  // A mock would record thousands of calls, each with its stack.
  LruCache.prototype.get = function (this: LruCache<Json>, key: string) {
    const value = get.call(this, key);
    return value?.recipe === undefined ? value : undefined;
  };
  t.after(() => void (LruCache.prototype.get = get));
}
