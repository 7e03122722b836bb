/** Recall: which words match, the order of passages, the budget, and what is never shown. */
import assert from 'node:assert/strict';
import { describe, test, type TestContext } from 'node:test';
import * as fc from 'fast-check';
import { ApiError } from '../../src/base/errors.ts';
import { ServiceThread } from '../../src/base/threads.ts';
import { recallAnswer } from '../../src/ranking/passages.ts';
import { Terms } from '../../src/ranking/terms.ts';
import {
  append,
  message,
  policy,
  put,
  text,
  TOMBSTONE,
  type Part,
} from '../support/contexts-fixture.ts';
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
    ['lari', 'Saya suka lari pagi, dan berlari lagi.', 'lari berlari'],
    ['2500 1,250,000', 'It was $2,500, not 1250000.', '1250000 2,500'],
    ['りんご メガネ', 'リンゴとめがねを買った。', 'リンゴ めがね'],
    ['ごみの日はいつですか', 'ゴミは火曜に出します。', 'ゴミ'],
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

  /** Each form of a group finds the others. */
  const GROUPS = [
    'tulis menulis ditulis tulisan penulis | kirim mengirim dikirim pengiriman | sewa menyewa disewa',
    'pakai memakai dipakai | pesan memesan pesanan dipesan | masak memasak masakan | buku bukunya',
    'terima menerima diterima | nikah menikah pernikahan | tonton menonton | ambil mengambil diambil',
    'kerja bekerja pekerjaan | bayar membayar pembayaran | makan makanan dimakan | sehat kesehatan',
    'ev evde evim evler evimizden | iş işe işim İŞ | araba arabam arabası arabalar arabayı',
    'kitap kitabı kitaplar KİTAP | çocuk çocuğum çocuklar | uçak uçağı uçakta | köpek köpeğim',
    'toplantı toplantıya toplantısı TOPLANTI | ilaç ilacı İlaçlar | ışık IŞIK ışıklar ışığı',
    "İzmir izmir İzmir'de IZMIR | gelmek geldim geliyor gelecek | ödemek ödedim | okul okula okulda",
    'ごみ ゴミ ｺﾞﾐ | ねこ ネコ | らーめん ラーメン | たばこ タバコ | ぱん パン | かばん カバン',
  ]
    .flatMap((line) => line.split(' | ').map((group) => group.split(' ')))
    .concat([
      ['2500', '2,500', '2.500', '2 500', '2\u202f500', "2'500", '2,500.00', '2.500,00 €'],
      ['2500', 'Rp2.500', 'Rs.2,500', '２，５００円', '2,500km', 'on 5 2,500'],
      ['1250000', '1 250 000', '1.250.000', '12,50,000'],
    ]);
  test('forms of Indonesian, Turkish, kana and numbers find each other', () => {
    const missed = GROUPS.flatMap((forms) =>
      forms.flatMap((asked) => {
        const terms = new Terms(asked);
        const finds = (said: string) => terms.in(said).length > 0 && terms.mayBeIn(`"${said}"`);
        return forms.filter((said) => !finds(said)).map((said) => `${asked} misses ${said}`);
      }),
    );
    assert.deepEqual(missed, []);
  });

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

  test('any question finds itself, and the test that saves parsing never hides a match', async () => {
    const unit = fc.constantFrom(...'aeinsyß\\\n" .éİſыйαςاةक्ー航の한ก😀𠀀\u0301\u200d');
    const texts = fc.oneof(fc.string({ unit }), fc.string({ unit: 'grapheme' }));
    const holds = (question: string, around: string): void => {
      fc.pre(/[\p{L}\p{N}]/u.test(question.normalize('NFKC')));
      const terms = new Terms(question);
      assert.notEqual(terms.in(question).length, 0);
      const said = around + question;
      assert.ok(terms.in(said).length === 0 || terms.mayBeIn(JSON.stringify([text(said)])));
    };
    await fc.assert(fc.property(texts, texts, holds), { seed: SEED, numRuns: 200 });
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

  test('a time range without a match gives an overview', async () => {
    const prompt: [string, Part] = ['system', text('Be brief.')];
    const user = userWith([prompt, 'Brakes?', ...filler(200)], [prompt, 'Soup?', ...filler(200)]);
    const range = { since: 0, until: null };
    const texts = textsOf(await user.recall('What did we discuss?', { range, budgetTokens: 500 }));
    assert.deepEqual(texts, textsOf(await user.recall(null, { range, budgetTokens: 500 })));
    assert.deepEqual(
      texts.filter((one) => !one.startsWith('Note')),
      ['Soup?', 'Brakes?'],
    );
    assert.deepEqual(textsOf(await user.recall('What did we discuss?')), []);
    assert.deepEqual(textsOf(await user.recall('discuss', { range }, true)), []);
  });

  test('a time range with few matches also shows its other conversations', async () => {
    const user = userWith(['Brakes?'], ['Water basil twice a week.'], ['Soup?']);
    const [range, q] = [{ since: 0, until: null }, 'What did we discuss last week?'];
    const answer = await user.recall(q, { range });
    assert.deepEqual(textsOf(answer), ['Water basil twice a week.', 'Soup?', 'Brakes?']);
    assert.ok(answer.searched.complete && encoding.count(answer.json) <= answer.used_tokens);
    assert.equal(textsOf(await user.recall(q)).length, 1);
    assert.equal(textsOf(await user.recall(q, { range }, true)).length, 1);
  });

  test('the other conversations of a time range take only what the matches leave', async () => {
    const user = userWith(['A week.'], ...filler(20).map((note) => [note]));
    const range = { since: 0, until: null };
    for (let budgetTokens = 110; budgetTokens < 600; budgetTokens += 35) {
      const answer = await user.recall('week', { range, budgetTokens });
      assert.equal(textsOf(answer)[0], 'A week.');
      assert.ok(encoding.count(answer.json) <= answer.used_tokens);
      assert.ok(answer.used_tokens <= budgetTokens);
    }
    const many = userWith(['Soup?'], filler(100));
    assert.ok(!textsOf(await many.recall('note', { range, budgetTokens: 500 })).includes('Soup?'));
  });
});

describe('an overview', () => {
  const range = { since: 0, until: null };
  const said = (content: string): [string, Part] => ['assistant', text(content)];

  test('gives each conversation a share, however long its messages are', async () => {
    const long = (i: number) => (i % 2 === 0 ? prose(2000) : '航空券😀'.repeat(900));
    const user = userWith(...filler(20).map((note, i) => [note + long(i), said(long(i))]));
    const answer = await user.recall(null, { range });
    assert.deepEqual(
      textsOf(answer).map((one) => /^Note \d+\./.exec(one)?.[0]),
      filler(20).toReversed(),
    );
    assert.ok(answer.searched.complete && textsOf(answer).every((one) => one.isWellFormed()));
    assert.ok(encoding.count(answer.json) <= answer.used_tokens && answer.used_tokens <= 2000);

    const small = await user.recall(null, { range, budgetTokens: 300 });
    assert.deepEqual([textsOf(small).length, small.searched.complete], [3, false]);
    assert.ok(encoding.count(small.json) <= 300);
  });

  test("shows a short conversation whole, and of a long one the user's words throughout", async () => {
    const results: [string, Part] = ['user', { type: 'tool_result', content: 'Data.' }];
    const turns = filler(100).flatMap((note) => [note, results, said('Fine.')]);
    const texts = textsOf(await userWith(turns, ['Soup?', said('Yes.')]).recall(null, { range }));
    assert.deepEqual(texts.slice(0, 3), ['Soup?', 'Yes.', 'Note 0.']);
    assert.ok(texts.slice(2).every((one) => one.startsWith('Note')));
    assert.match(texts.at(-1) ?? '', /Note 9\d/);
  });
});

describe("the window of a tool's caller", () => {
  const FACT = 'The gate is B7.';
  const NOTED: [string, Part] = ['assistant', text('Noted.')];
  const CALL: [string, Part] = [
    'assistant',
    { type: 'tool_use', name: 'recall', input: { q: 'a' } },
  ];
  const atFixtureTime = (t: TestContext) => t.mock.method(Date, 'now', () => 1_700_000_100_000);
  const openDraft = (context: string) => {
    const limits = { ttlSeconds: 60, bytesMax: 1000, openMax: 1 };
    rows.run({
      type: 'draft_open',
      context,
      draft: 'd',
      metadataText: Buffer.from('{}'),
      ...limits,
    });
  };

  test('is left out if it is named, or has a question, a call of recall or a draft', async (t) => {
    atFixtureTime(t);
    const chat = ['A gate, a gate.', NOTED];
    const drafting = userWith(chat, [FACT]);
    openDraft(`${drafting.prefix}0`);
    for (const texts of [
      await userWith([FACT], chat).asTool('gate', 1),
      await userWith([FACT], [...chat, 'Which gate?']).asTool('gate'),
      await userWith([...chat, 'Name the gate.', CALL], [FACT]).asTool('gate'),
      await drafting.asTool('gate'),
      await drafting.asTool(null),
      await drafting.asTool('a gate nobody', 0, { range: { since: 0, until: null } }),
    ]) {
      assert.deepEqual(texts, [FACT]);
    }
  });

  test('comes last if it may be that of another caller, or a note', async (t) => {
    atFixtureTime(t);
    const [note, asked] = ['Name the gate, the gate.', ['Gate? Gate?', 'What gate?']];
    assert.deepEqual(await userWith([FACT], [note]).asTool('gate'), [FACT, note]);
    const both = userWith([FACT], ...asked.map((one) => [one]));
    assert.deepEqual(await both.asTool('gate'), [FACT, ...asked]);
    // The user has left a question without an answer, and begun another conversation.
    const left = userWith([FACT, NOTED, 'Is it far?'], [note]);
    assert.ok((await left.asTool('gate')).includes(FACT));
  });

  test('is not that of an answered or an abandoned conversation', async (t) => {
    assert.deepEqual(await userWith(['Which gate?']).asTool('gate'), ['Which gate?']);
    atFixtureTime(t);
    const answered = userWith([`${prose(50)}A gate.`], [FACT, NOTED]);
    assert.equal((await answered.asTool('gate'))[0], FACT);
  });

  test('has neither dropped messages nor stripped parts, but has the system prompt', async () => {
    const prompt: [string, Part] = ['system', text('Guard the gate.')];
    const user = userWith([prompt], [prompt]);
    const context = `${user.prefix}0`;
    const skipping = policy({ strategy: 'skip_parts', skipKinds: ['reasoning'], limit: 8 });
    rows.run({ ...put({ policy: skipping }), context });
    const say = (role: string, ...parts: Part[]) =>
      rows.run({ ...append([message(role, parts)]), context });
    for (const one of [FACT, ...filler(5)]) say('user', text(one));
    say('assistant', { type: 'reasoning', text: 'A gate, hm.' }, text('Fine.'));
    say('user', text('Which gate?'));
    rows.run({
      ...append([message('system', [text('Guard the gate.')])]),
      context: `${user.prefix}1`,
    });
    const texts = (await user.asTool('gate', 0)).filter((one) => one.includes('gate'));
    assert.deepEqual(texts.toSorted(), ['A gate, hm.\nFine.', FACT]);
  });
});

describe('large texts', () => {
  test('hold up no small recall and no small find, not even of the same client', async (t) => {
    const [large, small] = [userWith([result(prose(200_000))]), userWith(['Gate 1.'])];
    const { ask } = ServiceThread.prototype;
    const [allWait, release] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const threads: unknown[] = [];
    t.mock.method(ServiceThread.prototype, 'ask', async function (this: never, task: unknown) {
      threads.push(this);
      if (threads[0] === this) await release.promise;
      return ask.call(this, task);
    });
    const own = scanner.ask.bind(scanner);
    const { mock } = t.mock.method(scanner, 'ask', (...given: Parameters<typeof own>) => {
      if (mock.callCount() === 7) allWait.resolve();
      return own(...given);
    });
    const findIn = ({ prefix }: typeof small) =>
      scanner.find(`${prefix}0`, { text: 'gate', limit: 1, toSeq: null }, 'stale', () => '');
    const waiting = filler(4).flatMap(() => [large.recall('gate'), findIn(large)]);
    await allWait.promise;
    assert.deepEqual(textsOf(await small.recall('gate')), ['Gate 1.']);
    assert.match(`${(await findIn(small)).body}`, /Gate 1/);
    release.resolve();
    await Promise.all(waiting);
  });

  test('are searched until the time is over, and the answer says so', (t) => {
    const parts = [text(`Gate 1. ${prose(100_000)}Gate 2.`)];
    const stored = { seq: 1, role: 'user', parts, token_count: 1, inserted_at: '' };
    const logs = [
      { context: 'c', slices: [Buffer.from(`${JSON.stringify(stored)}\n`)], window: [] },
    ];
    const range = { since: null, until: null };
    const search = {
      question: 'gate',
      logs,
      range,
      withMatches: false,
      isAll: true,
      hidesWindows: false,
    };
    let now = 0;
    t.mock.method(performance, 'now', () => now++);
    const within = (ms: number) =>
      recallAnswer({ ...search, ms }, { tokens: 2000, count: (one) => encoding.count(one) })
        .match(/Gate \d|true|false/g)
        ?.toSorted();
    assert.deepEqual(within(50), ['Gate 1', 'false']);
    assert.deepEqual(within(5000), ['Gate 1', 'Gate 2', 'true']);
  });
});

describe('the budget', () => {
  const MIXED = [`${'航空券😀'.repeat(400)} gate ${'😀'.repeat(900)}`, 'The "gate".\n', prose(900)];

  test('holds for the whole JSON, is used, and always has space for the best match', async () => {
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

  test('is refused if it has no space for a passage', async () => {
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
      [['assistant', { type: 'tool_use', name: 'recall', input: { day: 'gate' } }]],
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
