/** Rules for large and for compressed requests. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import zlib from 'node:zlib';
import { say, type Seen } from '../../support/model/index.ts';
import { startGateway, user } from '../calls/setup.ts';
import { gateway, rule } from './ways.ts';

const PACKERS = {
  gzip: zlib.gzipSync,
  deflate: zlib.deflateSync,
  br: zlib.brotliCompressSync,
  zstd: zlib.zstdCompressSync,
};
const LIMIT = 200_000;
const env = { FASTPACA_MAX_BODY_BYTES: `${LIMIT}`, FASTPACA_MAX_MESSAGE_BYTES: `${LIMIT}` };
/** A client has space for four of the largest bodies there. */
const small = await startGateway({ env });
const PATHS = ['apps/a/chat/completions', 'contexts/c/chat/completions', 'embeddings'];

async function post(url: string, body: Buffer | string, encoding = 'identity') {
  const headers = { 'content-type': 'application/json', 'content-encoding': encoding };
  const response = await fetch(url, { method: 'POST', headers, body });
  await response.text();
  return response.status;
}

function requestOf(bytes: number): string {
  return JSON.stringify({ model: 'gpt-4o', messages: [user('Q')] }).padEnd(bytes);
}

rule('a compressed request is sent and stored as its plain form is', async (chat) => {
  const { url, path, member, stream } = chat.way;
  const texts: string[] = [];
  for (const [encoding, pack] of Object.entries(PACKERS)) {
    const messages = chat.messagesOf([...texts, encoding]);
    const body = pack(JSON.stringify({ model: 'gpt-4o', stream, [member]: messages }));
    gateway.model.next.push((seen) => say(seen, `Read ${encoding}`));
    assert.equal(await post(`${gateway.url}/v1/${url}/${chat.name}/${path}`, body, encoding), 200);
    assert.deepEqual(gateway.model.seen.at(-1)?.body[member], messages);
    texts.push(encoding, `Read ${encoding}`);
  }
  assert.deepEqual(await chat.stored(), [texts]);
});

test('the limit holds for the unpacked size, and a broken body reaches no model', async () => {
  const url = `${small.url}/v1/chat/completions`;
  for (const [encoding, pack] of Object.entries(PACKERS)) {
    const whole = pack(requestOf(LIMIT));
    const bodies = [whole, pack(requestOf(LIMIT + 1)), whole.subarray(0, 20), requestOf(0), ''];
    small.model.seen.length = 0;
    const statuses = await Promise.all(bodies.map((body) => post(url, body, encoding)));
    assert.deepEqual([statuses, small.model.seen.length], [[200, 413, 400, 400, 400], 1], encoding);
  }
  assert.equal(await post(url, requestOf(0), 'compress'), 415);
});

test('more calls wait for the model than the node has capacity to read or to keep', async () => {
  for (const path of PATHS) {
    const held = Array.from(
      { length: 40 },
      () => new Promise<Seen>((resolve) => small.model.next.push(resolve)),
    );
    const statuses = held.map((_, i) => {
      const url = `${small.url}/v1/${path.replace('/c/', `/c${i}/`)}`;
      const body = requestOf(LIMIT);
      return i % 2 === 0 ? post(url, body) : post(url, zlib.gzipSync(body), 'gzip');
    });
    for (const seen of await Promise.all(held)) say(seen, 'A');
    assert.deepEqual(new Set(await Promise.all(statuses)), new Set([200]), path);
  }
});

test('calls that wait for the answer before them leave their space to others', async () => {
  const url = `${small.url}/v1/contexts/busy/chat/completions`;
  const body = JSON.stringify({ model: 'gpt-4o', messages: [user('Q')] }).replace(
    ']',
    ']'.padStart(LIMIT - 100),
  );
  const held = new Promise<Seen>((resolve) => small.model.next.push(resolve));
  const statuses = Array.from({ length: 6 }, () => post(url, body));
  const first = await held;
  assert.equal(await post(`${small.url}/v1/chat/completions`, body), 200);
  say(first, 'A');
  assert.deepEqual(new Set(await Promise.all(statuses)), new Set([200]));
});
