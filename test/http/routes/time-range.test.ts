/** The days and times that a query may name. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { dayOf, timeOf } from '../../../src/http/routes/time-range.ts';

test('a day is a date, today, yesterday, or the last such weekday before today', (t) => {
  const wednesday = Date.UTC(2026, 0, 14, 23);
  t.mock.method(Date, 'now', () => wednesday);
  const days = {
    today: 14,
    ' Yesterday': 13,
    'last Monday': 12,
    'on wednesday': 7,
    '2026-01-02': 2,
  };
  const start = (day: number): string => new Date(Date.UTC(2026, 0, day)).toJSON();
  for (const [name, day] of Object.entries(days)) {
    assert.deepEqual(dayOf(name), { since: start(day), until: start(day + 1) }, name);
  }
  assert.throws(() => dayOf('tomorrow'), /Today is 2026-01-14/);
});

test('a plus sign that arrived as a space is explained', () => {
  assert.throws(() => timeOf('since', '2026-01-05T09:30:00 01:00'), /%2B/);
});
