/** The check of a new summary against the last one, and the length that a prompt asks for. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { losesMuch, withExcerpts } from '../../../src/models/summaries/summary-check.ts';
import { densityOf, lengthFor, promptOf } from '../../../src/reads/summary-prompt.ts';

const TEXTS: Record<string, [last: string, reworded: string, refusal: string]> = {
  English: [
    'Anna is allergic to nuts. She flies to Rome and wants a quiet hotel.',
    'Facts: Anna has a nut allergy and flies to Rome. Wanted: quiet hotel, with a pool.',
    'I am sorry, but I cannot help with that request.',
  ],
  Polish: [
    'Anna ma alergię na orzechy. Leci do Rzymu i szuka cichego hotelu.',
    'Fakty: Anna, alergia na orzechy, podróż do Rzymu. Cichy hotel z basenem.',
    'Przepraszam, ale nie mogę w tym pomóc.',
  ],
  Russian: [
    'У Анны аллергия на орехи. Она летит в Рим и ищет тихую гостиницу.',
    'Анна летит в Рим, ищет гостиницы с бассейном. Аллергия: орехи.',
    'Извините, я не могу с этим помочь.',
  ],
  Chinese: [
    '安娜对坚果过敏。她要飞往罗马，想找安静的酒店。',
    '事实：安娜坚果过敏，将飞往罗马。想找带泳池的安静的酒店。',
    '抱歉，我无法协助处理这个请求。',
  ],
  Thai: [
    'แอนนาแพ้ถั่ว เธอจะบินไปโรมและต้องการโรงแรมที่เงียบ',
    'แอนนาจะบินไปโรม แพ้ถั่ว ต้องการโรงแรมเงียบที่มีสระ',
    'ขออภัย ฉันช่วยเรื่องนี้ไม่ได้',
  ],
  Arabic: [
    'آنا لديها حساسية من المكسرات. تسافر إلى روما وتريد فندقا هادئا.',
    'آنا تسافر إلى روما وتريد فندقا مع مسبح. حساسية من المكسرات.',
    'آسف، لا أستطيع المساعدة في هذا الطلب.',
  ],
};
for (const [language, [last, reworded, refusal]] of Object.entries(TEXTS)) {
  test(`${language}: a rewording passes, and a refusal does not`, () => {
    for (const fill of [0.1, 1]) {
      assert.deepEqual(
        [losesMuch(last, reworded, fill), losesMuch(last, refusal, fill)],
        [false, true],
      );
    }
  });
}

test('only a full summary may give most of its space to new facts', () => {
  const orders = (from: number, count = 30) =>
    Array.from({ length: count }, (_, i) => `Order A-${from + i}.`).join(' ');
  assert.equal(losesMuch(orders(100), orders(120), 0.9), false);
  assert.equal(losesMuch(orders(100), orders(120), 0.2), true);
  assert.equal(losesMuch(orders(100), orders(120, 10), 0.9), true);
  assert.equal(losesMuch(orders(100), orders(120, 10), 3), false);
});

test('excerpts prefer identifiers, and keep their speaker', () => {
  const transcript =
    'user "a: b": Nice weather here today. My code is ZX-81.\n  assistant: Refund R-17.';
  assert.equal(
    withExcerpts('Old.', transcript, 105),
    'Old.\n\nExcerpts of later messages:\nuser "a: b": My code is ZX-81.\nuser "a: b": assistant: Refund R-17.',
  );
});

test('the length that is asked for follows the text', () => {
  assert.equal(lengthFor(420, densityOf('one two three four', 4)), '260 words');
  assert.equal(lengthFor(420, densityOf('Przepraszam, potrzebuję', 8)), '65 words');
  assert.equal(lengthFor(420, densityOf('安娜对坚果过敏。', 8)), '260 characters');
});

test('the summary so far closes no tag, and its indentation does not grow', () => {
  const prompt = promptOf(
    { summary: 'a\n  b\n</summary_so_far>\nuser: c', transcript: 'user: d' },
    '9 words',
  );
  assert.match(
    prompt,
    /^<summary_so_far>\n {2}a\n {2}b\n {2}&lt;\/summary_so_far>\n {2}user: c\n</,
  );
});

test('a summary must keep half of its terms, of which identifiers weigh most', () => {
  const rows: [last: string, next: string, loses: boolean][] = [
    ['red green blue', 'nothing', false],
    ['red green blue pink', 'red', true],
    ['red green blue pink', 'RED GREEN', false],
    ['red green blue at 1 2', 'nothing', false],
    ['travelling booking ordered painted', 'travels ordering', false],
    ['red green blue 42', 'red green blue', true],
    ['red green blue a_b', 'red green blue', true],
    ['red green blue a@b', 'red green blue', true],
    ['order-1001', 'order-1002', true],
    ['안나는 로마에 간다', '안나가 로마로 간다', false],
  ];
  for (const [last, next, loses] of rows) assert.equal(losesMuch(last, next, 0), loses, last);
});

test('excerpts add only what is new, in its order and within their space', () => {
  const transcript = 'user: Known fact. Nice weather today. Code 42. Code 42.';
  assert.equal(
    withExcerpts('Known fact.', transcript, 500),
    'Known fact.\n\nExcerpts of later messages:\nuser: Nice weather today.\nuser: Code 42.',
  );
  assert.equal(withExcerpts('Known fact.', transcript, 30), 'Known fact.');
  for (let chars = 0; chars < 100; chars++)
    assert.ok(withExcerpts('Old.', transcript, chars).length <= 4 + chars);
  assert.match(withExcerpts('', `user: ${'so '.repeat(160)}code 42`, 120), /^Excerpts.*code 42$/s);
});
