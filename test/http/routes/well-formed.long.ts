/** Half a surrogate pair in one conversation breaks no answer about many. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { wellFormedJson } from '../../../src/http/hooks/well-formed.ts';
import { call, startCluster } from '../../support/processes.ts';

const { url } = (await startCluster(1, { FASTPACA_UPSTREAM_URL: 'echo' })).node(0);
const HALF = 'Party 🎉'.slice(0, 7);
const message = { role: 'user', content: `${HALF} tonight` };
await call(`${url}/v1/contexts/party`, 'PUT', { metadata: { title: HALF, team: 'red' } });
await call(`${url}/v1/contexts/party/chat/completions`, 'POST', {
  model: 'echo',
  messages: [message],
});

/** With the strings as they are, which JSON.stringify would escape. */
function stringsOf(value: unknown): string {
  if (typeof value !== 'object' || value === null) return String(value);
  return Object.entries(value).flat().map(stringsOf).join(' ');
}

for (const path of [
  'contexts',
  'contexts?include=last_message',
  'contexts?include=preview&order=updated_at',
  'search/recent?q=tonight',
  'recall?q=tonight&metadata.team=red',
  'costs?by=metadata.title',
]) {
  test(`GET /v1/${path} has only well-formed strings`, async () => {
    const { status, json, text } = await call(`${url}/v1/${path}`);
    assert.equal(status, 200, text);
    assert.ok(stringsOf(json).isWellFormed() && stringsOf(json).includes('Party'), text);
  });
}

test('no id has one, so the feed of changes has none', async () => {
  const { status } = await call(`${url}/v1/contexts/party/fork`, 'POST', { id: HALF });
  assert.equal(status, 400);
});

test("a conversation's own reads stay verbatim", async () => {
  for (const path of ['', '/messages', '/context'])
    assert.ok(stringsOf((await call(`${url}/v1/contexts/party${path}`)).json).includes(HALF), path);
});

test('whole pairs and escaped backslashes stay', () => {
  const mended = (json: string) => String(wellFormedJson(Buffer.from(json)));
  const whole = String.raw`"é \ud83c\udf89 \uD83C\uDF89 \\ud83c \ud7ff"`;
  assert.equal(mended(whole), whole);
  assert.equal(
    mended(String.raw`"é \uDF89\ud83c\ud83c\udf89 \\\ud83c"`),
    String.raw`"é \ufffd\ufffd\ud83c\udf89 \\\ufffd"`,
  );
});
