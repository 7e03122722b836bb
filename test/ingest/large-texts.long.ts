/** Messages above the size limit: they come back whole from every read, and models get them as text. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { test } from 'node:test';
import { PROVIDERS } from '../../src/providers/index.ts';
import { RESULT_LAYOUTS, toolStep } from '../providers/result-layouts.ts';
import { Wire } from '../support/http-wire.ts';
import { call, startCluster, until } from '../support/processes.ts';
import { requestIn, RULES } from '../providers/rules/index.ts';

const MiB = 1024 * 1024;
const LOW_LIMIT = 64 * 1024;
const cluster = await startCluster(1);
/** Has the contexts `low-*`, whose many variants need no megabyte each. */
const low = await startCluster(1, { FASTPACA_MAX_MESSAGE_BYTES: String(LOW_LIMIT) });
const urlOf = (path: string): string =>
  `${(path.startsWith('low-') ? low : cluster).node(0).url}/v1/contexts/${path}`;

const LINE = 'größer 語 🚲 "word" C:\\dir\n';
const half = (bytes: number): string => LINE.repeat(bytes / 2 / Buffer.byteLength(LINE));
const long = (bytes = 1.1 * MiB): string => `HEAD ${half(bytes)} MIDDLE ${half(bytes)} TAIL`;
const user = (text: string) => ({ role: 'user', parts: [{ type: 'text', text }] });
const PHOTO = Buffer.from('89504e470d0a1a0a0000000d'.repeat(9000), 'hex');
const IMAGE = {
  type: 'image',
  source: { type: 'base64', media_type: 'image/png', data: PHOTO.toString('base64') },
};
const ROOMY = { token_budget: 1_000_000, policy: { strategy: 'manual' } };
const SHORTENING = { policy: { strategy: 'last_n', config: { max_result_tokens: 2000 } } };

async function read(path: string, headers = {}): Promise<string> {
  const answer = await fetch(urlOf(path), { headers });
  const text = await answer.text();
  assert.equal(answer.status, 200, text.slice(0, 300));
  return text;
}

async function send(path: string, body: object | string, method = 'POST'): Promise<string> {
  const answer = await fetch(urlOf(path), {
    method,
    headers: { 'content-type': 'application/json' },
    body: typeof body === 'string' ? body : JSON.stringify(body),
  });
  const text = await answer.text();
  assert.ok(answer.ok, text.slice(0, 300));
  return text;
}

/** The stored window and each provider's, which that provider must accept. */
async function windowsOf(id: string): Promise<string[]> {
  const texts = [await read(`${id}/context`)];
  for (const provider of PROVIDERS) {
    const text = await read(`${id}/context?for=${provider}&attachments=links`);
    if (!text.includes('/attachments/')) {
      RULES[provider](requestIn(JSON.parse(text)));
    }
    texts.push(text);
  }
  return texts;
}

async function streamed(path: string, end: string, opened = async () => {}): Promise<string> {
  const { body, status } = await fetch(urlOf(path), { headers: { accept: 'text/event-stream' } });
  assert.equal(status, 200);
  // A client that does not read meanwhile is closed as too slow.
  const writing = opened();
  let text = '';
  for await (const piece of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    if ((text += piece).includes(end)) return writing.then(() => text);
  }
  return assert.fail(`the stream ended with ${text.slice(-300)}`);
}

test('a new node stores given times at once, has the default limits and no archive', async () => {
  const time = '1969-07-20T20:17:40.123Z';
  await send('dated/messages', { create: true, message: { ...user('Hi'), inserted_at: time } });
  assert.ok((await read('dated/tail')).includes(time));
  const nested = `{"message":{"role":"a","content":"","metadata":{"a":${'['.repeat(62)}${']'.repeat(62)}}}}`;
  assert.equal((await call(urlOf('dated/messages'), 'POST', nested)).status, 413);
  await send('dated/messages', nested.replace('[]', '0'));
  const { url, port } = cluster.node(0);
  assert.equal((await call(`${url}/v1/search?q=hi`)).json['error'], 'archive_off');
  assert.match((await call(`${url}/v1/search/recent?q=hi`)).text, /"context":"dated"/);
  const head = 'POST /v1/contexts/c/messages HTTP/1.1\r\nHost: x\r\nContent-Type: application/json';
  const wire = (await Wire.open(port)).send(`${head}\r\nContent-Length: ${48 * MiB + 1}\r\n\r\n`);
  assert.deepEqual(await wire.answers(1), [413]);
  wire.socket.destroy();
});

const rows = Array.from({ length: 40_000 }, (_, i) => `{"n": ${i}.0, "name":"caf\\u00e9"}`);
const result = (id: string, output: string): string =>
  `{"type":"tool-read","toolCallId":"${id}","state":"output-available","input":{},"output": ${output}}`;
const SHAPES: Record<string, string> = {
  text: `[ {"type":"text", "text":${JSON.stringify(long())}} ]`,
  input: `[{"type":"tool_use","id":"a","name":"write","input":{"path":"a","text":${JSON.stringify(long())}}}]`,
  values: `[${result('a', `{"rows":[${rows.join(', ')}]}`)}]`,
  parts: `[${Array.from({ length: 2000 }, (_, i) => result(`c${i}`, JSON.stringify(`${i} ${LINE.repeat(20)}`))).join()}]`,
  document: `[{"type":"document","source":{"type":"text","media_type":"text/plain","data":${JSON.stringify(long())}}}]`,
};

for (const [id, parts] of Object.entries(SHAPES)) {
  test(`a large message comes back byte for byte from every read: ${id}`, async () => {
    await send(id, ROOMY, 'PUT');
    const body = `{"message":{"id":"m","role":"assistant","parts":${parts}},"upsert":true}`;
    const write = async () => void (await send(`${id}/messages`, body));
    assert.ok((await streamed(`${id}/stream`, 'inserted_at', write)).includes(parts), 'live');
    const again = JSON.parse(await send(`${id}/messages`, body));
    assert.equal(again.version, 1);
    assert.ok(again.token_estimate > 250_000, `${again.token_estimate} tokens`);
    await send(`${id}/fork`, { id: `${id}-fork` });
    for (const path of ['/messages', '/messages/1', '/tail', '/context', '-fork/messages']) {
      for (const form of ['inline', 'links']) {
        assert.ok((await read(`${id}${path}?attachments=${form}`)).includes(parts), path);
      }
    }
    assert.ok((await read(`${id}/messages`, { accept: 'application/x-ndjson' })).includes(parts));
    assert.ok((await streamed(`${id}/stream?cursor=0`, 'inserted_at')).includes(parts), 'replay');
    const listing = await call(`${urlOf('').slice(0, -1)}?prefix=${id}-&include=last_message`);
    assert.ok(listing.text.includes(parts), 'listing');
  });
}

test('edits, compactions and the end of a draft take large texts', async () => {
  const [first, edited, summary, answer] = ['a', 'b', 'c', 'd'].map((tag) => tag + long());
  const message = { role: 'user', content: first, metadata: { pasted: first } };
  await send('writes/messages', { message, create: ROOMY });
  await send('writes/messages/1', { message: user(edited ?? '') }, 'PUT');
  const { messages } = JSON.parse(await read('writes/messages?include=all'));
  assert.ok(messages[0].parts[0].text === first && messages[0].metadata.pasted === first);
  assert.ok(messages[1].parts[0].text === edited);
  await send('writes/compact', { replacement: [user(summary ?? '')] });
  await send('writes/drafts', { id: 'd' });
  const finished = await send('writes/drafts/d/finish', {
    message: { role: 'assistant', content: answer },
    window: { for: 'openai' },
  });
  const shown = JSON.parse(finished).window.messages;
  assert.ok(shown[0].content === summary && shown[1].content === answer);
});

for (const [i, [name, layout]] of Object.entries(RESULT_LAYOUTS).entries()) {
  const [prefix, limit] = i === 0 ? ['', MiB] : ['low-', LOW_LIMIT];
  const [whole, short] = [`${prefix}whole-${name}`, `${prefix}short-${name}`];
  test(`a large result is text in every window, whole or shortened: ${name}`, async () => {
    const messages = [user('Read it.'), ...toolStep(layout('read', long(1.1 * limit)))];
    await send(`${whole}/messages`, { messages, create: ROOMY });
    for (const text of await windowsOf(whole)) {
      assert.ok(text.length > limit / 2 && /MIDDLE größer/.test(text), text.slice(0, 300));
    }
    const found = JSON.parse(await read(`${whole}/find?q=middle`));
    assert.match(found.messages[0].snippet, /C:\\dir\n MIDDLE größer/);
    await send(`${short}/messages`, { messages, create: SHORTENING });
    for (const text of await windowsOf(short)) {
      const [, hidden] =
        /HEAD größer 語 🚲 .*?(\d+) characters not shown.*🚲 .* TAIL/s.exec(text) ?? [];
      assert.ok(Number(hidden) > limit / 2, text.slice(0, 300));
      assert.doesNotMatch(text, /MIDDLE|u0001|\ufffd/);
      assert.ok(text.length > 2000 && text.length < 12_000, `${text.length} characters`);
    }
  });
}

test('many small values are shortened to their head and tail', async () => {
  const message = `{"role":"assistant","parts":${SHAPES['values']}}`;
  const messages = `[${JSON.stringify(user('Go'))},${message}]`;
  await send('rows/messages', `{"messages":${messages},"create":${JSON.stringify(SHORTENING)}}`);
  const { content } = JSON.parse(await read('rows/context?for=openai')).messages.at(-1);
  assert.match(
    content,
    /^\{"rows":\[\{"n": 0\.0, .*not shown.*39999\.0, "name":"caf\\u00e9"\}\]\}$/s,
  );
});

test('a large input is not counted as part of its shortened result', async () => {
  const part = { ...RESULT_LAYOUTS['ui']?.('write', long(40_000))[0], input: { text: long() } };
  const create = { ...SHORTENING, token_budget: 1_000_000 };
  await send('input-kept/messages', { message: { role: 'assistant', parts: [part] }, create });
  const window = JSON.parse(await read('input-kept/context'));
  assert.ok(window.used_tokens > 250_000, `${window.used_tokens} tokens`);
  assert.ok(window.messages[0].parts[0].input.text === long());
});

test('a photo in a large result stays a file, and both are erased with their message', async () => {
  const blocks = Array.from({ length: 30_000 }, (_, i) => ({
    type: 'text',
    text: `line ${i} of many`,
  }));
  for (const content of [
    [...blocks, IMAGE],
    [{ type: 'text', text: long() }, IMAGE],
  ]) {
    const id = `photo-${content.length}`;
    const parts = [{ type: 'tool_result', tool_use_id: 'a', content }];
    await send(`${id}-source/messages`, { message: { role: 'user', parts }, create: true });
    await send(`${id}-source/fork`, { id });
    for (const path of ['messages', 'tail']) {
      assert.ok((await read(`${id}/${path}`)).includes(JSON.stringify(parts)), path);
    }
    const moved = JSON.stringify(content.length === 2 ? long() : content.slice(0, -1));
    const files = [PHOTO, ...(content.length === 2 ? [moved] : [])];
    const statuses = () =>
      Promise.all(
        files.map(
          async (file) =>
            (await call(urlOf(`${id}/attachments/${hash('sha256', file)}`), 'HEAD')).status,
        ),
      );
    assert.deepEqual(
      await statuses(),
      files.map(() => 200),
    );
    await call(urlOf(`${id}/messages/1?erase=true`), 'DELETE');
    await until('the erasure', async () => (await statuses()).every((status) => status === 404));
  }
});

test('a large file of Pydantic AI in URL-safe base64 is stored and sent as a file', async () => {
  const photo = Buffer.concat([PHOTO, Buffer.alloc(MiB, 0xfb)]);
  const file = { kind: 'binary', media_type: 'image/png', data: photo.toString('base64url') };
  const parts = [{ part_kind: 'user-prompt', content: ['What is this?', file] }];
  const written = await send('url-safe/messages', {
    message: { role: 'user', parts },
    create: true,
  });
  assert.ok(JSON.parse(written).token_estimate < 1100);
  assert.ok((await read('url-safe/messages')).includes(JSON.stringify(parts)));
  assert.ok((await read('url-safe/context?for=anthropic')).includes(photo.toString('base64')));
});

test('a text may have 32 MiB, and the refusal of a larger one names its part', async () => {
  const text = 'word '.repeat(7 * MiB).slice(0, 32 * MiB - 2);
  const step = (output: string) => toolStep(RESULT_LAYOUTS['responses']?.('read', output) ?? []);
  await send('most/messages', { messages: [user('Go'), ...step(text)], create: SHORTENING });
  await send('most/messages', { messages: step(long()) });
  assert.ok(JSON.parse(await read('most/tail')).messages[2].parts[0].output === text);
  assert.ok((await read('most/context?for=openai')).length < 30_000);
  const { status, json } = await call(urlOf('most/messages'), 'POST', {
    messages: step(`${text}.`),
  });
  assert.deepEqual([status, json['path']], [413, 'messages[1].parts[0]']);
  assert.match(String(json['message']), /33554433 bytes.*33554432/);
});
