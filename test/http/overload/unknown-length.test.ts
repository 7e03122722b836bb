/** Bodies without Content-Length reserve memory only as their bytes arrive. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Shares } from '../../../src/access/index.ts';
import { ApiError } from '../../../src/base/errors.ts';
import { loadConfig } from '../../../src/config/config.ts';
import { listening, type Wire } from '../../support/http-wire.ts';
import { until } from '../../support/mesh.ts';

const KIB = 1024;
/** Bodies have space for 8 MiB, and 2 MiB more while they arrive. One client gets half of each. */
const LIMITS = { FASTPACA_MAX_BODY_BYTES: `${1024 * KIB}`, FASTPACA_REQUEST_TIMEOUT_MS: '200' };
const head = (length: string) =>
  `POST /v1/contexts/c/messages HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n${length}\r\n\r\n`;
const CHUNKED = head('Transfer-Encoding: chunked');
const END = '0\r\n\r\n';
const chunk = (text: string) => `${text.length.toString(16)}\r\n${text}\r\n`;
const body = (bytes: number) => '{"message":{"role":"user","parts":[]}}'.padEnd(bytes);
const upload = (wire: Wire, bytes: number) => wire.send(CHUNKED + chunk(body(bytes)) + END);

/** Takes the client's whole space for large bodies, and returns once the node has seen that. */
async function takeAllRoom(open: () => Promise<Wire>): Promise<Wire[]> {
  const stalled = [await open(), await open(), await open(), await open()];
  for (const wire of stalled) wire.send(head(`Content-Length: ${1024 * KIB}`));
  const probe = (await open()).send(head(`Content-Length: ${1024 * KIB}`));
  assert.deepEqual(await probe.answers(1), [429]);
  return stalled;
}

test('small ones need no space, however many arrive at once', async (t) => {
  const { open } = await listening(t, LIMITS);
  await takeAllRoom(open);
  const wires = await Promise.all(Array.from({ length: 100 }, () => open()));
  for (const wire of wires) wire.send(CHUNKED + chunk(body(64 * KIB)));
  const statuses = await Promise.all(wires.map((wire) => wire.send(END).answers(1)));
  assert.deepEqual(new Set(statuses.flat()), new Set([201]));
});

test('stalled ones take only their bytes, so a large body passes them', async (t) => {
  const { open } = await listening(t, LIMITS);
  const stalled = await Promise.all(Array.from({ length: 8 }, () => open()));
  for (const wire of stalled) wire.send(CHUNKED + chunk(body(100 * KIB)));
  assert.deepEqual(await upload(await open(), 1000 * KIB).answers(1), [201]);
  const statuses = await Promise.all(stalled.map((wire) => wire.send(END).answers(1)));
  assert.deepEqual(new Set(statuses.flat()), new Set([201]));
});

test('a large one waits for space as one with a length does, and is refused without it', async (t) => {
  const { open, store } = await listening(t, LIMITS);
  const stalled = await takeAllRoom(open);
  const refused = upload(await open(), 100 * KIB);
  assert.deepEqual(await refused.answers(1), [429]);
  assert.match(refused.text, /"error":"overloaded"/);
  assert.deepEqual(await upload(await open('127.0.0.2'), 100 * KIB).answers(1), [201]);
  stalled[0]?.socket.destroy();
  assert.deepEqual(await upload(await open(), 100 * KIB).answers(1), [201]);
  assert.equal(store.calls.filter(({ verb }) => verb === 'append').length, 2);
});

test('all finish although together they exceed the capacity', async (t) => {
  const { open } = await listening(t, { ...LIMITS, FASTPACA_REQUEST_TIMEOUT_MS: '20000' });
  const wires = await Promise.all(Array.from({ length: 30 }, () => open()));
  for (const wire of wires) wire.send(CHUNKED + chunk(body(500 * KIB)));
  for (const wire of wires) wire.send(chunk(' '.repeat(500 * KIB)) + END);
  const statuses = await Promise.all(wires.map((wire) => wire.answers(1)));
  assert.deepEqual(new Set(statuses.flat()), new Set([201]));
});

test('those that break off, or exceed the limit, give their memory back', async (t) => {
  const { open } = await listening(t, LIMITS);
  for (let i = 0; i < 10; i++) {
    const broken = (await open()).send(CHUNKED + chunk(body(900 * KIB)));
    broken.socket.end();
    await broken.closed();
    assert.deepEqual(await upload(await open(), 1025 * KIB).answers(1), [413]);
  }
  // If they had kept any, these would wait for the largest size, and leave no space for the last.
  const stalled = await Promise.all(Array.from({ length: 8 }, () => open()));
  for (const wire of stalled) wire.send(CHUNKED + chunk(body(100 * KIB)));
  assert.deepEqual(await upload(await open(), 1000 * KIB).answers(1), [201]);
});

test('its connection serves further calls', async (t) => {
  const { open } = await listening(t, LIMITS);
  const wire = await open();
  for (const bytes of [100, 200 * KIB, 100]) upload(wire, bytes);
  assert.deepEqual(await wire.answers(3), [201, 201, 201]);
});

test("a tenant's small one takes the short lane, and a large one waits for the long lane unread", async (t) => {
  const shares = new Shares(loadConfig({}).tenantLimits);
  const lanes: string[] = [];
  t.mock.method(shares, 'enter', (_tenant: string, lane: string) => {
    lanes.push(lane);
    return lane === 'long' ? Promise.reject(new ApiError('rate_limited', 'No share.')) : null;
  });
  const { open } = await listening(t, LIMITS, { shares });
  const ofTenant = CHUNKED.replace('Host', 'Fastpaca-Tenant: acme\r\nHost');
  // It never ends, so only a refusal before its end can answer it.
  assert.deepEqual(await (await open()).send(ofTenant + chunk(body(100 * KIB))).answers(1), [429]);
  assert.deepEqual(await (await open()).send(ofTenant + chunk(body(100)) + END).answers(1), [201]);
  assert.deepEqual(lanes, ['short', 'long', 'short']);
});

test('one that breaks off gets its audit line', async (t) => {
  const lines: { what: string; status: number }[] = [];
  const audit = { write: (line: (typeof lines)[number]) => lines.push(line), keyIdOf() {} };
  const { open } = await listening(t, LIMITS, { audit } as never);
  (await open()).send(CHUNKED + chunk(body(100))).socket.end();
  await until('the audit line', () => lines.length > 0);
  assert.partialDeepStrictEqual(lines, [{ what: 'appendMessages', status: 400 }]);
});
