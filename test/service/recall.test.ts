/** Recall: which words match, the order of passages, the budget, and what is never shown. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import fc from 'fast-check';
import { ApiError } from '../../src/base/errors.ts';
import { Terms } from '../../src/service/search/recall/terms.ts';
import { text, TOMBSTONE, type Part } from '../support/contexts-fixture.ts';
import { SEED } from '../support/seed.ts';
import {
  encoding,
  hooks,
  rows,
  scanner,
  textsOf,
  userWith,
  type Answer,
} from './recall-fixture.ts';

const filler = (count: number): string[] => Array.from({ length: count }, (_, i) => `Note ${i}.`);
const prose = (words: number): string => 'lorem ipsum dolor sit amet. '.repeat(words / 5);
const result = (output: unknown): [string, Part] => ['tool', { type: 'tool_result', output }];

describe('words', () => {
  const FORMS = [
    ['What did she say about her flight?', 'I booked two Flights.', 'Flights'],
    ['studies', 'A study\nof bees', 'study'],
    ['bees', 'A study of\nbees in C:\\new', 'bees'],
    ['new', 'A study of\nbees in C:\\new', 'new'],
    ['try to fly', 'It tried, and flies.', 'tried flies'],
    ['Where does Will live?', 'Will moved to Rome.', 'Will'],
    ['Ben Dan trip', 'Ben was there.', 'Ben'],
    ["who won, and didn't Ada's vitamin d help", "Ada won. It's t or d.", 'Ada won d'],
    ['Lodz Soren ışık', 'Łódź, Søren, IŞIK', 'Łódź Søren IŞIK'],
    ['address 2378156', 'address1: order #W2378156', 'address1 W2378156'],
    ['집이 어디예요?', '집은 서울에 있어요', '집'],
    ['cafe', 'Meet me at the Café.', 'Café'],
    ['Café', 'Meet me at the cafe.', 'cafe'],
    ['hat136', 'It is ＨＡＴ１３６ today', 'ＨＡＴ１３６'],
    ['The Who', 'I like who they are', 'who'],
    ['Was war mit dem Flug?', 'Ich habe die Flüge gebucht, das war teuer.', 'Flüge'],
    ['Strasse', 'Goethe-Straße', 'Straße'],
    ['Où est ma réservation ?', 'Nous avons réservé une table.', 'réservé'],
    ['¿Qué dijo de su trabajo?', 'Tengo dos trabajos en Madrid.', 'trabajos'],
    ['volo', 'Ho prenotato i voli per Roma.', 'voli'],
    ['istanbul bilet', 'İstanbul için biletleri aldım.', 'İstanbul biletleri'],
    ['kitap dolap kızlar', 'Kitabını dolabında unuttu, kızı buldu.', 'Kitabını dolabında kızı'],
    ['beli membayar', 'Saya membeli sepeda, sudah dibayar.', 'membeli dibayar'],
    ['2500 1,250,000', 'It was $2,500, not 1250000.', '1250000 2,500'],
    ['りんご メガネ', 'リンゴとめがねを買った。', 'リンゴ めがね'],
    ['Где мой билет?', 'Я купила два билета, вот где.', 'билета'],
    ['πτήση', 'Έκλεισα δύο πτήσεις.', 'πτήσεις'],
    ['رحلة', 'حجزت الرحلة أمس', 'الرحلة'],
    ['उड़ान कब है', 'मेरी उड़ानें कल हैं', 'उड़ानें'],
    ['她的航班是什么时候？', '我订了去上海的航班。', '航班 航 班'],
    ['iphone', '我买了iPhone手机', 'iPhone'],
    ['ホテルの予約はいつですか', '京都のホテルを予約しました。', 'ホテル 予約'],
    ['항공편은 언제', '부산행 항공편을 예약했어요', '항공 공편'],
    ['โรงแรมอยู่ไหน', 'ฉันจองโรงแรมแล้ว', 'โรงแรม'],
  ] as const;
  for (const [question, said, words] of FORMS) {
    test(`${question} finds ${words}`, async () => {
      assert.deepEqual(await userWith([said], filler(3)).matches(question), words.split(' '));
    });
  }

  test('a word matches no longer word, no stop word and no form of another language', async () => {
    const user = userWith(['I care about the carpet and what it did to my scar.']);
    const { passages, searched } = await user.recall('What did the car do?');
    assert.deepEqual([passages, searched], [[], { contexts: 1, complete: true }]);
  });

  test('stop words of other languages count in an English question', async () => {
    const user = userWith(['My son sold the car.']);
    assert.deepEqual(await user.matches('What did her son do with his car?'), ['son', 'car']);
  });

  test('the keys of a stored message are no words; those of tool data are', async () => {
    const user = userWith(['Hello', result({ seat: '14C' })]);
    assert.deepEqual(await user.matches('user role text type token 2023'), []);
    assert.ok(textsOf(await user.recall('seat')).includes('seat: 14C'));
  });

  test('tool data keeps its name, its structure and its empty values', async () => {
    const output = {
      billing: { city: 'Austin' },
      trips: [{ to: ['A', 'B'] }, { to: [] }],
      refund: null,
    };
    const wrapped = [text(JSON.stringify([{ id: 1 }, { id: 2 }]))];
    const user = userWith(
      [['tool', { type: 'tool_result', name: 'get_user', output }]],
      [['assistant', { type: 'function', function: { name: 'pay', arguments: '{"to":"Bo"}' } }]],
      [['assistant', { type: 'tool-list_ids', input: {}, output: wrapped }]],
    );
    assert.deepEqual(textsOf(await user.recall('billing')), [
      'get_user()\nbilling: {city: Austin}\ntrips: [{to: [A\nB]}\n{to: []}]\nrefund: null',
    ]);
    assert.deepEqual(textsOf(await user.recall('pay')), ['pay()\nto: Bo']);
    assert.deepEqual(textsOf(await user.recall('list')), ['list_ids()\n{id: 1}\n{id: 2}']);
  });

  test('text that a client has escaped is found', async () => {
    const user = userWith([result(String.raw`{"city":"K\u00f6ln"}`)]);
    assert.deepEqual(await user.matches('Köln'), ['Köln']);
  });

  test('a long run of accents is not normalised, which would take quadratic time', (t) => {
    const normalize = t.mock.method(String.prototype, 'normalize');
    assert.equal(new Terms('fare 航班').in(`f${'\u0301\u0316'.repeat(400)} fare`).length, 1);
    assert.ok(normalize.mock.calls.every((call) => String(call.this).length < 100));
  });

  test('a question without words is refused', async () => {
    await assert.rejects(userWith([]).recall('?! 🙂'), { fields: { path: 'q' } });
  });

  test('any question finds itself, and the test that saves parsing never hides a match', () => {
    const unit = fc.constantFrom(...'aeinsyß\\\n" .éİſыйαςاةक्ー航の한ก😀𠀀\u0301\u200d');
    const texts = fc.oneof(fc.string({ unit }), fc.string({ unit: 'grapheme' }));
    const holds = (question: string, around: string): void => {
      fc.pre(/[\p{L}\p{N}]/u.test(question.normalize('NFKC')));
      const terms = new Terms(question);
      assert.notEqual(terms.in(question).length, 0);
      const said = around + question;
      assert.ok(terms.in(said).length === 0 || terms.mayBeIn(JSON.stringify([text(said)])));
    };
    fc.assert(fc.property(texts, texts, holds), { seed: SEED, numRuns: 200 });
  });
});

describe('ranking', () => {
  test('a rare word outweighs a common one, and two words one', async () => {
    const common = [['The hotel.'], ['A hotel.'], filler(4)];
    const user = userWith(['The ferry.'], ['The hotel ferry.'], ...common);
    const found = textsOf(await user.recall('hotel ferry'));
    assert.deepEqual(found.slice(0, 2), ['The hotel ferry.', 'The ferry.']);
  });

  test('a passage has the answer to a question that matches', async () => {
    const user = userWith([...filler(5), 'Which seat do you have?', 'It is 14C.', ...filler(5)]);
    const [best] = (await user.recall('seat')).passages;
    assert.deepEqual([best?.from_seq, best?.to_seq], [6, 7]);
  });

  test('words nearby count, also across two slices', async () => {
    const near = [...filler(43), 'To Oslo.', 'Fine.', 'A flight.', ...filler(254)];
    const user = userWith(near, ['My flight.'], ['In Oslo.']);
    assert.equal((await user.recall('flight to Oslo')).passages[0]?.context, `${user.prefix}0`);
  });

  test('a statement comes before a question, and the newer of equal ones first', async () => {
    const user = userWith(['Seat 14C.'], ['Seat 15C.'], ['Seat 16C?']);
    assert.deepEqual(textsOf(await user.recall('seat')), ['Seat 15C.', 'Seat 14C.', 'Seat 16C?']);
  });

  test('a long text is shown around its matches, and competes with short ones', async () => {
    const long = `${prose(20_000)}The gate is B7. ${prose(20_000)}`;
    const user = userWith([result(long)], ...filler(20).map((note) => [`A door. ${note}`]));
    const [shown] = (await user.recall('gate door')).passages[0]?.messages ?? [];
    const { text: part = '', offset = 0 } = shown ?? {};
    assert.match(part, /^….*The gate is B7\..*…$/);
    assert.equal(`…${long.slice(offset, offset + part.length - 2)}…`, part);
  });

  test('a system prompt is shown once, and equal words of the user each time', async () => {
    const conversation = [['system', text('Sell flights.')] as [string, Part], 'A flight, please.'];
    const found = textsOf(await userWith(conversation, conversation).recall('flight'));
    assert.deepEqual(found.toSorted(), ['A flight, please.', 'A flight, please.', 'Sell flights.']);
  });

  test('a system prompt and a repeated text come after what was said once', async () => {
    const repeated = filler(29).map(() => ['Confirm the delivery address.']);
    const once = 'I moved, my new address is 12 Oak Lane, please use it for delivery from now on.';
    const user = userWith([once], ...repeated, [['system', text('Ask for the delivery address.')]]);
    const [first, second] = textsOf(await user.recall('delivery address'));
    assert.deepEqual([first, second], [repeated[0]?.[0], once]);
    const replies = userWith([once], ...filler(29).map((note) => ['Confirm the address.', note]));
    assert.ok(
      textsOf(await replies.recall('address'))
        .slice(0, 3)
        .includes(once),
    );
  });

  test('since and until hide matches and neighbours', async () => {
    const user = userWith(['Seat 1.', 'Seat 2.', 'Fine.']);
    const second = (await user.recall('2')).json.match(/"seq":2,[^}]*_at":"(.+?)"/)?.[1] ?? '';
    const range = { since: Date.parse(second), until: Date.parse(second) + 1 };
    assert.deepEqual(textsOf(await user.recall('seat', { range })), ['Seat 2.']);
  });

  test('a time range without a match shows how each of its conversations began', async () => {
    const prompt: [string, Part] = ['system', text('Be brief.')];
    const user = userWith([prompt, 'Brakes?', ...filler(200)], [prompt, 'Soup?', ...filler(200)]);
    const range = { since: 0, until: null };
    const texts = textsOf(await user.recall('What did we discuss?', { range, budgetTokens: 500 }));
    assert.deepEqual(texts.slice(0, 4), ['Soup?', 'Note 0.', 'Brakes?', 'Note 0.']);
    assert.deepEqual(textsOf(await user.recall('What did we discuss?')), []);
    assert.deepEqual(textsOf(await user.recall('discuss', { range }, true)), []);
  });
});

describe('the budget', () => {
  const MIXED = [`${'航空券😀'.repeat(400)} gate ${'😀'.repeat(900)}`, 'The "gate".\n', prose(900)];

  test('holds for the whole JSON, is used, and always has room for the best match', async () => {
    const user = userWith(...Array.from({ length: 30 }, () => MIXED));
    for (const budgetTokens of [120, 200, 500, 2000, 5000]) {
      const answer = await user.recall('gate', { budgetTokens });
      const tokens = encoding.count(answer.json);
      assert.ok(tokens <= answer.used_tokens && answer.used_tokens <= budgetTokens, answer.json);
      assert.ok(tokens > budgetTokens / 3, `${tokens} of ${budgetTokens}`);
      assert.match(textsOf(answer).join(), /gate/);
      assert.ok(textsOf(answer).every((one) => one.isWellFormed()));
    }
  });

  test('shortens the best piece around its match', async () => {
    const answer = await userWith(MIXED.slice(0, 1)).recall('gate', { budgetTokens: 150 });
    assert.match(textsOf(answer).join(), /^….*gate.*…$/);
  });

  test('is refused if it has no room for a passage', async () => {
    const small = userWith(MIXED).recall('gate', { budgetTokens: 50 });
    await assert.rejects(small, { fields: { path: 'budget_tokens' } });
  });

  test('read gives each character once, whatever the budget', async () => {
    const said = [...MIXED, ...filler(300)];
    const user = userWith(said);
    for (const budgetTokens of [400, 100_000]) {
      const texts = new Map<number, string>();
      let next: Answer['next'] = { from_seq: 1, offset: 0 };
      while (next !== null) {
        const answer = await user.read(next, { budgetTokens });
        assert.ok(encoding.count(answer.json) <= budgetTokens);
        for (const { seq, text: part } of answer.passages[0]?.messages ?? []) {
          assert.ok(part.isWellFormed());
          texts.set(seq, (texts.get(seq) ?? '') + part.replace(/^…|…$/g, ''));
        }
        ({ next } = answer);
      }
      assert.deepEqual([...texts.values()], said);
    }
  });
});

describe('what is left out', () => {
  test('earlier calls and results of recall, read and find, but no other tool', async () => {
    const original = userWith(['The gate is B7.']);
    const [recalled, read] = [
      await original.recall('gate'),
      await original.read({ from_seq: 1, offset: 0 }),
    ];
    const found = { messages: [{ seq: 1, snippet: 'The gate is B7.', inserted_at: '' }] };
    const input = { q: 'gate' };
    const user = userWith(
      [['assistant', { type: 'tool_use', name: 'mcp__store__recall', input }]],
      [
        [
          'assistant',
          { type: 'function', function: { name: 'recall', arguments: '{"q":"gate"}' } },
        ],
      ],
      [
        [
          'assistant',
          { type: 'tool-recall', input, output: recalled.json },
          text('It was gate B7.'),
        ],
      ],
      [
        result(recalled.json),
        result([text(read.json)]),
        result(JSON.parse(recalled.json)),
        result(found),
      ],
      [['assistant', { type: 'tool_use', name: 'read', input: { context: 'gate', from_seq: 1 } }]],
      [result({ passages: ['A gate of our own.'] })],
      [['assistant', { type: 'tool-product_recall', input: { q: 'toy' }, output: 'Baby gate' }]],
      ['Are "passages": and "from_seq": a gate?'],
    );
    const shown = textsOf(await user.recall('gate'));
    assert.deepEqual(shown.toSorted(), [
      'Are "passages": and "from_seq": a gate?',
      'It was gate B7.',
      'passages: [A gate of our own.]',
      'product_recall()\nq: toy\nBaby gate',
    ]);
  });

  test('deleted contexts, also one that is purged during the scan', async (t) => {
    const user = userWith(['Gate 1.'], ['Gate 2.'], ['Gate 3.']);
    rows.run({ ...TOMBSTONE, context: `${user.prefix}0` });
    t.mock.method(hooks, 'beforeSlice', () => {
      rows.run({ type: 'purge', context: `${user.prefix}1` });
    });
    const answer = await user.recall('gate');
    assert.deepEqual(
      [textsOf(answer), answer.searched],
      [['Gate 3.'], { contexts: 1, complete: true }],
    );
    await assert.rejects(user.read({ from_seq: 1, offset: 0 }), { code: 'context_not_found' });
  });

  test('at a bound the oldest messages, and the answer says so', async (t) => {
    const user = userWith(...Array.from({ length: 9 }, (_, i) => [`Gate ${i}.`]));
    t.mock.method(hooks, 'beforeSlice', () => {
      t.mock.method(performance, 'now', () => 1e9 + scanner.timeoutMs);
    });
    const answer = await user.recall('gate');
    assert.equal(answer.searched.complete, false);
    assert.deepEqual(
      textsOf(answer),
      [8, 7, 6, 5].map((i) => `Gate ${i}.`),
    );
  });

  test('contexts that were not listed in time, and the answer says so', async (t) => {
    const user = userWith(['Gate 1.']);
    let now = 0;
    t.mock.method(performance, 'now', () => (now += scanner.timeoutMs / 3));
    assert.deepEqual((await user.recall('gate')).searched, { contexts: 0, complete: false });
  });

  test('nothing if a context cannot be read: the call fails', async (t) => {
    const user = userWith(['Gate 1.'], ['Gate 2.']);
    t.mock.method(hooks, 'beforeSlice', (id: string) => {
      if (id.endsWith('/0')) throw new ApiError('archive_unavailable', 'Postgres is down.');
    });
    await assert.rejects(user.recall('gate'), { code: 'archive_unavailable' });
  });
});

test('the thread keeps nothing of these recalls, whether they ended or failed', async () => {
  const held = await Promise.all(filler(200).map((_, recall) => scanner.ask('close', recall)));
  assert.ok(!held.includes(true));
});
