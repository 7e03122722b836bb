/** The parser of times, and that all who take a time agree with it. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { futureTime } from '../../cli/src/access-options.ts';
import { sinceOf } from '../../cli/src/cluster-events.ts';
import { readTime } from '../../cli/src/formats/times.ts';
import { parseKeys } from '../../src/access/keys.ts';
import { parseLocalTime, parseDuration } from '../../src/base/time.ts';
import { timeOf } from '../../src/http/routes/time-range.ts';
import { givenTime } from '../../src/ingest/given-time.ts';

const zone = process.env['TZ'];
process.env['TZ'] = 'Asia/Kolkata';
after(() => {
  if (zone === undefined) delete process.env['TZ'];
  else process.env['TZ'] = zone;
});
const KEY = { name: 'a', key_sha256: 'a'.repeat(64), rights: ['read'] };
const READERS: Record<string, (text: string) => number | string | null | undefined> = {
  query: (text) => timeOf('since', text),
  body: (text) => givenTime({ inserted_at: text }),
  keys: (text) => parseKeys([{ ...KEY, expires_at: text }])[0]?.expiresAt,
  expires: futureTime,
  since: sinceOf,
  import: (text) => readTime(text, { options: {}, isCsv: true, note: () => {} }),
};

/** By reader; null is a refusal. */
function readings(text: string): unknown[] {
  return Object.values(READERS).map((read) => {
    try {
      return new Date(read(text) ?? NaN).toJSON();
    } catch {
      return null;
    }
  });
}

test('a time of day may have seconds', () => {
  const time = new Date(sinceOf('09:05:07'));
  assert.deepEqual([time.getHours(), time.getMinutes(), time.getSeconds()], [9, 5, 7]);
});

test('queries, bodies, keys, flags and imports agree on a time', () => {
  const cases = {
    '2096-02-29T09:30:00.000Z': [
      '2096-02-29t09:30z|2096-02-29 09:30:00.0009999Z|2096-02-29T10:30:00+01|20960229T093000Z',
      '2096-02-29 15:00:00 +0530|2096-02-28T09:31-23:59|29 Feb 2096 9:30 AM GMT',
      'Wed Feb 29 09:30:00 UTC 2096|2096-02-29 09:30 UT',
    ],
    '2096-03-01T00:00:00.000Z': ['2096-02-29T24:00:00Z'],
    '2096-02-29T23:59:59.999Z': ['2096-02-29T23:59:60Z|2096-02-29T23:59:59,9999999Z'],
    '': [
      '2096-02-30|2100-02-29T00:00Z|2096-13-01|2096-01-00|2096-01-05T24:00:01Z|2096-01-05T09:60Z',
      '2096-01-05T09:30:61Z|2096-01-05T09:30+24:00|2096-01-05T09:30:00 01:00|2096-01-05T09:30 CET',
      '2096-01-05T09:30:00 0100|2096-01-05T09:30[Europe/Berlin]|01/02/2096|2096-01-05x|2096',
    ],
  };
  for (const [time, texts] of Object.entries(cases)) {
    for (const text of texts.join('|').split('|')) {
      assert.deepEqual(readings(text), Array(6).fill(time || null), text);
    }
  }
});

test('without a zone, a time is local only beside a display in local time', () => {
  const [day, time] = ['2096-01-05T00:00:00.000Z', '2096-01-05T09:30:00.000Z'];
  assert.deepEqual(readings('2096-01-05'), [day, day, day, day, '2096-01-04T18:30:00.000Z', day]);
  const local = '2096-01-05T04:00:00.000Z';
  assert.deepEqual(readings('2096-01-05 09:30'), [null, null, null, null, local, time]);
});

test('a duration needs its unit', () => {
  const texts = ['90s', '2m', '2min', '1.5h', '7d', '5', '-1s', '1w'];
  assert.deepEqual(texts.map(parseDuration), [9e4, 12e4, 12e4, 54e5, 6048e5, null, null, null]);
});

test('a flag takes the zones that `date` prints in the United States', () => {
  assert.equal(parseLocalTime('Sat Dec 26 10:00:00 EST 2026'), Date.UTC(2026, 11, 26, 15));
  assert.equal(parseLocalTime('2026-07-01 10:00 PDT'), Date.UTC(2026, 6, 1, 17));
});
