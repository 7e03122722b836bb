/** Answers that the upstream has compressed, although it was asked not to. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import zlib from 'node:zlib';
import { startGateway } from '../../gateway/calls/setup.ts';
import { CHAT, COMPLETION, JSON_HEADERS, SSE_HEADERS, startRawUpstream } from './raw-upstream.ts';

const upstream = await startRawUpstream();
const { client, stored } = await startGateway({ upstream: upstream.url });
const ENCODINGS = [
  ['gzip', zlib.createGzip],
  ['deflate', zlib.createDeflate],
  ['Deflate', zlib.createDeflateRaw],
  ['br', zlib.createBrotliCompress],
  ['zstd', zlib.createZstdCompress],
] as const;
const chunk = (content: string, finish_reason: string | null = null): string =>
  `data: ${JSON.stringify({ choices: [{ index: 0, delta: { content }, finish_reason }] })}\n\n`;

function answerWith(encoding: string, body: Buffer): void {
  const headers = { ...JSON_HEADERS, 'content-encoding': encoding };
  upstream.next.push((out) => out.writeHead(200, headers).end(body));
}

for (const [encoding, compressor] of ENCODINGS) {
  /** Resolves to the writer of the next answer. */
  const nextAnswer = (status: number, headers: object) =>
    new Promise<ReturnType<typeof compressor>>((resolve) => {
      upstream.next.push((out) => {
        const writer = compressor();
        writer.pipe(out.writeHead(status, { ...headers, 'content-encoding': encoding }));
        resolve(writer);
      });
    });

  test(`${encoding}: a whole answer is stored, and a refusal is readable`, async () => {
    const { completions } = client(`whole-${encoding}`).chat;
    void nextAnswer(200, JSON_HEADERS).then((writer) => writer.end(JSON.stringify(COMPLETION)));
    assert.deepEqual(await completions.create(CHAT), COMPLETION);
    assert.deepEqual(await stored(`whole-${encoding}`), ['Q', 'A']);
    void nextAnswer(429, JSON_HEADERS).then((writer) => writer.end('{"error":{"message":"Wait"}}'));
    await assert.rejects(completions.create(CHAT), { status: 429, message: /Wait/ });
  });

  test(`${encoding}: a refusal without a body keeps its status`, async () => {
    upstream.next.push((out) => out.writeHead(503, { 'content-encoding': encoding }).end());
    await assert.rejects(client(null).chat.completions.create(CHAT), { status: 503 });
  });

  test(`${encoding}: a stream is shown as it comes`, async () => {
    const writing = nextAnswer(200, SSE_HEADERS);
    void writing.then((writer) => writer.write(chunk('A'), () => writer.flush()));
    const { completions } = client(`stream-${encoding}`).chat;
    for await (const { choices } of await completions.create({ ...CHAT, stream: true })) {
      if (choices[0]?.delta.content === 'A')
        (await writing).end(`${chunk('B', 'stop')}data: [DONE]\n\n`);
    }
    assert.deepEqual(await stored(`stream-${encoding}`), ['Q', 'AB']);
  });
}

test('encodings are undone from the last to the first, and an unknown one is none', async () => {
  const plain = Buffer.from(JSON.stringify(COMPLETION));
  answerWith('gzip, br', zlib.brotliCompressSync(zlib.gzipSync(plain)));
  assert.deepEqual(await client('two').chat.completions.create(CHAT), COMPLETION);
  answerWith('utf-8', plain);
  assert.deepEqual(await client('none').chat.completions.create(CHAT), COMPLETION);
});

test('an answer may consist of several compressed frames', async () => {
  const text = JSON.stringify(COMPLETION);
  for (const [encoding, compress] of [
    ['gzip', zlib.gzipSync],
    ['zstd', zlib.zstdCompressSync],
  ] as const) {
    answerWith(encoding, Buffer.concat([compress(text.slice(0, 9)), compress(text.slice(9))]));
    assert.deepEqual(await client(null).chat.completions.create(CHAT), COMPLETION);
  }
});

test('an answer that is damaged, or too large once it is decompressed, gets 502', async () => {
  const ask = () => client('bad').chat.completions.create(CHAT);
  answerWith('gzip', Buffer.from('no gzip'));
  await assert.rejects(ask(), { status: 502, message: /chat\/completions.*compressed/ });
  answerWith('zstd', zlib.zstdCompressSync(Buffer.alloc(65 * 1024 * 1024, ' ')));
  await assert.rejects(ask(), { status: 502, message: /more than 67108864 bytes/ });
});

test('a program that leaves a compressed stream ends the call of the upstream', async () => {
  const closed = new Promise((resolve) => {
    upstream.next.push((out) => {
      const headers = { ...SSE_HEADERS, 'content-encoding': 'gzip' };
      out.writeHead(200, headers).write(zlib.gzipSync(chunk('A')));
      resolve(once(out, 'close').then(() => out.writableEnded));
    });
  });
  const stream = await client('left').chat.completions.create({ ...CHAT, stream: true });
  await stream[Symbol.asyncIterator]().next();
  stream.controller.abort();
  assert.equal(await closed, false);
});
