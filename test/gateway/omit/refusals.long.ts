import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import type { Message } from '../../../sdk/src/client/types.ts';
import { requestNoteOf, sizeText } from '../../../cli/src/diagnostics/own-requests.ts';
import {
  apiOf,
  encode,
  encodeMessage,
  outputItem,
  respond,
  send,
  type Seen,
} from '../../support/model/index.ts';
import { ROUNDS } from '../../support/seed.ts';
import { fail, gateway, marksIn, PhotoChat, photoOf, WAYS, type Way } from './chat.ts';
import { NOT_UNDERSTOOD, OF_ANY_IMAGE, OF_FILE, OF_FILTER } from './words.ts';

const NEW_ONLY: Way = { url: 'contexts', sendsHistory: false, api: 'messages', stream: false };
const has = (seen: Seen, mark: string) => marksIn(seen.text).includes(mark);
const photosIn = (seen: Seen) => marksIn(seen.text).filter((mark) => mark.startsWith('P'));

const causes = fc.oneof(
  fc.record({ kind: fc.constant('P'), words: fc.constantFrom(...OF_FILE) }),
  fc.record({ kind: fc.constantFrom('Q', 'P', 'A'), words: fc.constantFrom(...OF_FILTER) }),
);
const chats = fc.record({
  way: fc.constantFrom(...WAYS),
  turns: fc.integer({ min: 1, max: 12 }),
  place: fc.nat(),
});

test('a chat goes on without one refused content, and in the end lacks no other', async () =>
  await fc.assert(
    fc.property(chats, causes, async ({ way, turns, place }, { kind, words }) => {
      const chat = await new PhotoChat(way).talk(turns);
      const other = await new PhotoChat(way).talk(turns);
      const turn = 1 + (place % turns);
      const mark = `${kind}-${turn}`;
      chat.intercept = (seen) => has(seen, mark) && fail(seen, words, photoOf(turn));

      for (let i = 0; i < 8; i++) {
        const { isAnswered, attempts, lacks, response } = await chat.ask();
        assert.ok(isAnswered, response.text);
        assert.ok(attempts.length <= 6, `${attempts.length} attempts`);
        assert.ok(lacks.length <= Math.ceil((3 * turns) / 4), `lacks ${lacks}`);
        assert.equal(response.headers.get('fastpaca-cut'), 'true');
      }
      const last = await chat.ask();
      assert.deepEqual([last.lacks, last.attempts.length], [[mark], 1]);
      const untouched = await other.ask();
      assert.deepEqual([untouched.lacks, untouched.attempts.length], [[], 1]);
    }),
    { numRuns: 15 * ROUNDS },
  ));

test('an error that is not understood removes nothing', async () => {
  for (const way of WAYS) {
    const chat = await new PhotoChat(way).talk(2);
    for (const words of NOT_UNDERSTOOD) {
      chat.intercept = (seen) => fail(seen, words);
      const { response, attempts } = await chat.ask();
      assert.deepEqual([response.status, attempts.length], [words.status, 1], words.message);
    }
    chat.intercept = () => false;
    assert.deepEqual((await chat.ask()).lacks, []);
  }
});

test('a refused question or new file reaches its program, and costs the chat nothing', async () => {
  for (const words of [...OF_FILE, ...OF_FILTER, ...OF_ANY_IMAGE]) {
    const chat = await new PhotoChat(NEW_ONLY).talk(5);
    chat.intercept = (seen) => has(seen, 'P-6') && fail(seen, words, photoOf(6));
    const { response, attempts } = await chat.ask({ hasPhoto: true });
    assert.equal(response.status, words.status);
    assert.ok(attempts.length <= (OF_FILTER.includes(words) ? 6 : 7));
    assert.deepEqual((await chat.ask()).lacks, []);
  }
});

test('a server that takes two images gets the newest', async () => {
  const words = { status: 400, message: 'At most 2 image(s) may be provided in one prompt' };
  for (const way of WAYS) {
    const chat = new PhotoChat(way);
    chat.intercept = (seen) => photosIn(seen).length > 2 && fail(seen, words);
    const { lacks, attempts } = await (await chat.talk(4)).ask({ hasPhoto: true });
    assert.deepEqual([lacks, attempts.length], [['P-1', 'P-2', 'P-3'], 2]);
  }
});

test('a model without vision gets the words, and the next model the images again', async () => {
  for (const words of OF_ANY_IMAGE) {
    const chat = await new PhotoChat(NEW_ONLY).talk(2);
    chat.intercept = (seen) =>
      chat.model === 'blind' && photosIn(seen).length > 0 && fail(seen, words);
    chat.model = 'blind';
    assert.deepEqual((await chat.ask()).lacks, ['P-1', 'P-2']);
    const messages = (await gateway.get(`${chat.name}/messages`))['messages'] as Message[];
    const mark = requestNoteOf(messages.at(-1) ?? {});
    assert.equal(
      mark && sizeText(mark.request),
      '5 messages, without 2 earlier files after a refusal',
    );
    chat.model = 'seeing';
    assert.deepEqual((await chat.ask()).lacks, []);
  }
});

test('many links that expire together take few attempts', async () => {
  const chat = await new PhotoChat(NEW_ONLY).talk(20);
  chat.intercept = (seen) => {
    const url = /https:[^"]+/.exec(seen.text)?.[0];
    return (
      url !== undefined && fail(seen, { status: 400, message: 'Error while downloading URL.' }, url)
    );
  };
  const { isAnswered, attempts, lacks } = await chat.ask();
  assert.deepEqual([isAnswered, attempts.length, lacks.length], [true, 12, 20]);
});

test('a program that forbids cuts gets the refusal', async () => {
  const chat = await new PhotoChat({ ...NEW_ONLY, url: 'apps', sendsHistory: true }).talk(2);
  chat.intercept = (seen) =>
    has(seen, 'P-1') && fail(seen, { status: 400, message: 'Could not process image' });
  const { response, attempts } = await chat.ask({ headers: { 'fastpaca-budget': 'none' } });
  assert.deepEqual([response.status, attempts.length], [400, 1]);
});

/** As Claude does, and as a proxy passes that on in OpenAI's APIs. */
function decline(seen: Seen, words: string): true {
  const fields = { incomplete_details: { reason: 'content_filter' } };
  const wire = JSON.stringify(encode(apiOf(seen), words, { id: marksIn(words).join(), fields }));
  send(
    seen,
    JSON.parse(wire.replaceAll('"end_turn"', '"refusal"').replaceAll('"stop"', '"content_filter"')),
  );
  return true;
}

test('a turn that Claude has declined is not sent again', async () => {
  for (const way of WAYS) {
    const chat = new PhotoChat(way);
    chat.intercept = (seen, answer) => has(seen, 'Q-2') && decline(seen, answer);
    await chat.talk(2);
    for (let i = 0; i < 2; i++) {
      const { lacks, attempts } = await chat.ask();
      assert.deepEqual([lacks, attempts.length], [['Q-2', 'P-2', 'A-2'], 1], JSON.stringify(way));
    }
  }
});

test("another model's filtered output leaves the turn in its chat", async () => {
  const chat = new PhotoChat({ ...NEW_ONLY, api: 'chat' });
  chat.model = 'gpt-4o';
  chat.intercept = (seen, answer) => answer.includes('A-2') && decline(seen, answer);
  assert.deepEqual((await (await chat.talk(2)).ask()).lacks, []);
});

test('a chat gets past an old message that Claude declines, without repeating a paid call', async () => {
  const chat = await new PhotoChat(NEW_ONLY).talk(4, { hasPhoto: false });
  chat.intercept = (seen) => {
    if (has(seen, 'Q-2')) send(seen, encodeMessage([], { id: '1', stopReason: 'refusal' }));
    return has(seen, 'Q-2');
  };
  const turns = [];
  for (let i = 0; i < 20; i++) turns.push(await chat.ask());
  assert.ok(turns.every(({ attempts }) => attempts.length === 1));
  assert.equal(
    turns.findIndex(({ isAnswered }) => isAnswered),
    3,
  );
  assert.ok(turns.slice(-5).every(({ isAnswered, lacks }) => isAnswered && `${lacks}` === 'Q-2'));
});

test('a program that keeps its refused question gets an answer to the next one', async () => {
  const refusals = [
    {
      lacks: ['P'],
      refuse: (seen: Seen) => fail(seen, { status: 400, message: 'Could not process image' }),
    },
    { lacks: ['Q', 'P'], refuse: (seen: Seen) => decline(seen, '') },
  ];
  for (const way of WAYS.filter(({ sendsHistory }) => sendsHistory)) {
    for (const { lacks, refuse } of refusals) {
      const turn = way.stream ? 1 : 3;
      const chat = new PhotoChat(way);
      chat.keepsFailures = true;
      chat.intercept = (seen) => has(seen, `P-${turn}`) && refuse(seen);
      await chat.talk(turn);
      for (let i = 0; i < 2; i++) {
        const next = await chat.ask();
        assert.ok(next.isAnswered, JSON.stringify(way));
        assert.deepEqual(
          next.lacks,
          lacks.map((kind) => `${kind}-${turn}`),
        );
      }
    }
  }
});

test("an earlier answer's broken call or foreign reasoning is left out", async () => {
  const items = {
    'Failed to parse tool call arguments as JSON': {
      type: 'function_call',
      call_id: 'c',
      name: 'f',
      arguments: '{"broken',
    },
    'The encrypted content for item rs_1 could not be verified.': {
      type: 'reasoning',
      id: 'rs_1',
      summary: [],
      encrypted_content: 'broken',
    },
  };
  for (const [message, item] of Object.entries(items)) {
    const chat = new PhotoChat({ ...NEW_ONLY, api: 'responses' });
    chat.model = 'gpt-5';
    chat.intercept = (seen, answer) => {
      respond(seen, [item, outputItem(answer, '1')]);
      return true;
    };
    await chat.ask();
    chat.intercept = (seen) => seen.text.includes('broken') && fail(seen, { status: 400, message });
    const { isAnswered, attempts, lacks } = await chat.ask();
    assert.deepEqual([isAnswered, attempts.length, lacks], [true, 2, []], message);
  }
});
