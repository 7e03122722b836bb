/** Odd answers of an upstream: any JSON for a text or a number, wrong labels, discarded output. */
import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { eventText } from '../../../src/gateway/relay/event-relay.ts';
import { isStream, withStreamLabel } from '../../../src/gateway/relay/stream-label.ts';
import { withReaders, type UpstreamAnswer } from '../../../src/models/index.ts';
import { SUMMARY_APIS } from '../../../src/models/summaries/summary-apis.ts';
import { say } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { endedBy, PROTOCOLS } from '../protocols/endings.ts';
import { startGateway, user } from '../calls/setup.ts';

const { model, url, get, stored } = await startGateway();
const ODD = { toString: 1 };
let count = 0;

/** The record of a call whose stream begins with this event. */
async function recordAfter(path: string, first: object) {
  const id = `odd-${++count}`;
  model.next.push((seen) => {
    seen.out.writeHead(200, { 'content-type': 'text/event-stream' });
    seen.out.write(`data: ${JSON.stringify(first)}\n\n`);
    say(seen, 'Hello');
  });
  const member = path === 'responses' ? 'input' : 'messages';
  const body = { model: 'gpt-4o', stream: true, [member]: [user('Hi')] };
  await call(`${url}/v1/contexts/${id}/${path}`, 'POST', body);
  const { calls } = await get(`${id}/costs`);
  return (calls as object[])[0];
}

test('an odd event does not end its stream', async () => {
  for (const [path, first] of [
    ['responses', { type: ODD }],
    ['chat/completions', { type: ODD, choices: [{ index: ODD, delta: {} }] }],
  ] as const) {
    assert.partialDeepStrictEqual(await recordAfter(path, first), { status: 'completed' });
  }
});

test('an odd error is recorded under its code', async () => {
  const error = { type: 'own_fault', code: ODD, message: ODD };
  const record = await recordAfter('chat/completions', { error, usage: { prompt_tokens: ODD } });
  assert.match(JSON.stringify(record), /own_fault/);
});

test('a summary with an odd end is read', () => {
  const content = [{ type: 'text', text: 'Gist' }];
  const answer = { content, stop_reason: ODD, usage: { input_tokens: ODD } };
  assert.match(JSON.stringify(SUMMARY_APIS.anthropic.completionOf(answer)), /Gist/);
});

const post = (path: string, body: object) =>
  fetch(`${url}/v1/${path}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ model: 'gpt-4o', ...body }),
  });

test('a stream is known by its first bytes, whatever its Content-Type', async () => {
  for (const protocol of PROTOCOLS) {
    const events = protocol.eventsOf(endedBy(protocol, 'stop'), {}).map(eventText);
    for (const type of [null, 'application/json', 'application/octet-stream', 'text/plain']) {
      const id = `odd-${++count}`;
      for (const base of [`contexts/${id}/v1`, '.']) {
        model.next.push(({ out }) => {
          out.writeHead(200, type === null ? {} : { 'content-type': type }).write('\n');
          out.end(events.join(''));
        });
        const body = { stream: true, [protocol.member]: [user('When?')] };
        const answer = await post(`${base}${protocol.path}`, { ...body, store: base !== '.' });
        assert.match(await answer.text(), /^data: .*Friday/m);
        assert.match(String(answer.headers.get('content-type')), /^text\/event-stream/);
      }
      assert.deepEqual(await stored(id), ['When?', 'Friday.'], `${protocol.path} as ${type}`);
    }
  }
});

test('an unlabelled body is held back only until its bytes decide, and loses none', async () => {
  for (const [text, isEvents, ends] of [
    ['\ufeff\r\ndata:', true, false],
    [':', true, false],
    ['{', false, false],
    ['datu', false, false],
    [' '.repeat(24), false, false],
    ['dat', false, true],
  ] as const) {
    const body = withReaders(new PassThrough()) as PassThrough & UpstreamAnswer['body'];
    const answer: Partial<UpstreamAnswer> = { error: null, headers: {}, body };
    const labelled = withStreamLabel(answer as UpstreamAnswer);
    for (const byte of Buffer.from(text)) await setImmediate(body.write(Buffer.of(byte)));
    if (ends) body.end();
    assert.equal(isStream(await labelled), isEvents, text);
    assert.equal(String(Buffer.concat(await body.end().toArray())), text);
  }
});

test('an unlabelled body that is no stream is read as a whole', async () => {
  const whole = JSON.stringify(endedBy(PROTOCOLS[0], 'stop'));
  for (const [text, status] of [
    [whole, 200],
    [' '.repeat(100) + whole, 200],
    ['<html>', 502],
    ['', 502],
  ] as const) {
    model.next.push(({ out }) => void out.writeHead(200, {}).end(text));
    const body = { stream: true, messages: [user('When?')] };
    const answer = await post(`contexts/odd-${++count}/chat/completions`, body);
    assert.equal(answer.status, status, await answer.text());
  }
});

test('an answer that its provider discards is billed, passed on, and not stored', async () => {
  const reasons = ['schema_enforcement_failed', 'malformed_tool_use', 'MALFORMED_FUNCTION_CALL'];
  for (const protocol of PROTOCOLS) {
    for (const [i, reason] of reasons.entries()) {
      const id = `odd-${++count}`;
      const discarded = endedBy(protocol, reason);
      const stream = i === 0;
      const events = protocol.eventsOf(discarded, {}).map(eventText).join('');
      model.next.push(({ out }) => void out.end(stream ? events : JSON.stringify(discarded)));
      const body = { stream, [protocol.member]: [user('When?')] };
      assert.match(await (await post(`contexts/${id}/v1${protocol.path}`, body)).text(), /Friday/);
      assert.deepEqual(await stored(id), [], `${protocol.path}: ${reason}`);
      assert.partialDeepStrictEqual(await get(`${id}/costs`), { calls: [{ status: 'completed' }] });
    }
  }
});
