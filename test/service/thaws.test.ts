/** The return of a cold context, from an image of three pages. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ApiError } from '../../src/base/errors.ts';
import { decodeCommand } from '../../src/contexts/index.ts';
import { Thaws, thawUrgency } from '../../src/service/thaws.ts';

const UNKNOWN = new ApiError('timeout', 'no answer', { outcome: 'unknown' });
const NOT_APPLIED = { fields: { outcome: 'not_applied' } };
const PAGE = { ok: true, value: { manifest: [0, 1, 2], pages: [] } };
const back = (pagesBack: number, image = 4) => ({ ok: true, type: 'cooling', image, pagesBack });
const HOT = back(0, 0);

function open(replies: unknown[], part: object = PAGE) {
  const sent: string[] = [];
  const read: number[] = [];
  const propose = async (_group: number, bytes: Uint8Array, urgency: string) => {
    const command = decodeCommand(bytes);
    assert.ok(command?.type === 'thaw');
    sent.push(`${command.page}${command.isLast ? ' last' : ''} ${urgency}`);
    const reply = replies.shift();
    if (reply instanceof Error) throw reply;
    return reply;
  };
  const image = async (_image: object, { from }: { from: number }) => {
    read.push(from);
    return part;
  };
  const router = { propose, hasFormat: () => true };
  const thaws = new Thaws({ archive: { image }, router, timeoutMs: 1 } as never);
  const thaw = (ms = 60_000, urgency: 'normal' | 'essential' = 'normal') =>
    thaws.thaw('c', { image: 4, pagesBack: 1 } as never, {
      urgency,
      deadline: performance.now() + ms,
    });
  return { thaw, sent, read };
}

test('only a delete or an erasure brings a context back to a full disk', () => {
  const urgency = (command: object) => thawUrgency(command as never);
  for (const command of [{ type: 'clear' }, { type: 'tombstone' }, { type: 'edit', erase: true }])
    assert.equal(urgency(command), 'essential');
  for (const command of [
    { type: 'put' },
    { type: 'edit', erase: false },
    { type: 'append', erase: true },
  ])
    assert.equal(urgency(command), 'normal');
});

test('each page is the one that the context asks for, until it has the image no more', async () => {
  const { thaw, sent, read } = open([back(0), back(2), HOT]);
  await thaw(60_000, 'essential');
  assert.deepEqual(
    [read, sent],
    [
      [1, 0, 2],
      ['1 essential', '0 essential', '2 last essential'],
    ],
  );
});

test('concurrent writes share a thaw, and a later write starts a new one', async () => {
  const { thaw, sent } = open([HOT, HOT]);
  await Promise.all([thaw(), thaw()]);
  assert.equal(sent.length, 1);
  await thaw();
  assert.equal(sent.length, 2);
});

test('a page with an unknown outcome is sent again', () => open([UNKNOWN, HOT]).thaw());

test('a thaw that fails or is late has not applied the write', async () => {
  const unavailable = { code: 'archive_unavailable', ...NOT_APPLIED };
  const down = { ok: false, code: 'archive_unavailable', message: 'down', retryAfterSeconds: 5 };
  await assert.rejects(open([UNKNOWN, UNKNOWN, UNKNOWN]).thaw(), NOT_APPLIED);
  await assert.rejects(open([], down).thaw(), { ...unavailable, retryAfterSeconds: 5 });
  await assert.rejects(open([new Promise(() => undefined)]).thaw(0), {
    ...unavailable,
    retryAfterSeconds: 1,
  });
});
