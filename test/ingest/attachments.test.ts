/** Files in request bodies: which strings become attachments, and which stay what they are. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import '../support/seed.ts';
import { decodeCommand, findReferences, type CommandOf } from '../../src/contexts/index.ts';
import { linksIn } from '../../src/ingest/attachments.ts';
import { withLinks } from '../../src/queries/attachment-links.ts';
import { makeCommand, unpackCommand, type CommandRequest, type MadeCommand } from '../../src/ingest/ingest.ts';

const REQUEST: CommandRequest = { kind: 'append', context: 'c', model: '', idempotencyKey: null, format: 1 };
const LIMITS = { messageBytesMax: 1 << 20, depthMax: 64 };
const PHOTO = Buffer.from('89504e470d0a1a0a0000000d'.repeat(5000), 'hex');
const BASE64 = PHOTO.toString('base64');
const SHA = hash('sha256', PHOTO);

const make = (body: object): MadeCommand => makeCommand(Buffer.from(JSON.stringify(body)), REQUEST, LIMITS, (text) => text.length);
const say = (text: string): object => ({ role: 'user', parts: [{ type: 'text', text }] });

function appended({ command }: MadeCommand): CommandOf<'append'> {
  const decoded = decodeCommand(unpackCommand(command) ?? assert.fail());
  return decoded?.type === 'append' ? decoded : assert.fail();
}

describe('files in request bodies', () => {
  it('leave ids and settings alone', () => {
    assert.throws(() => make({ message: { ...say('Hi'), id: BASE64 } }), { code: 'invalid_request', fields: { path: 'message.id' } });
    assert.throws(() => make({ message: say('Hi'), create: { metadata: { photo: BASE64 } } }), { code: 'payload_too_large', fields: { path: 'create.metadata' } });
  });

  it('stay in the message if they are texts, in UTF-8 or not', () => {
    for (const encoding of ['utf8', 'latin1'] as const) {
      const url = `data:text/csv;base64,${Buffer.from('Müller;Köln\r\n'.repeat(10_000), encoding).toString('base64')}`;
      assert.equal(make({ message: { role: 'user', parts: [{ type: 'file', url }] } }).attachments.length, 0, encoding);
    }
  });

  it('are stored apart above 48 KiB, as texts above 512 KiB, and only in standard base64', () => {
    const base64 = (bytes: number, fill = 0): string => Buffer.alloc(bytes, fill).toString('base64');
    const stored = [base64(48 * 1024 + 1), base64(512 * 1024 + 1, 65)];
    const kept = [base64(48 * 1024 - 3), base64(512 * 1024, 65), base64(60_001).replaceAll('=', ''), `-${BASE64.slice(1)}`, BASE64.replace(/.{76}/g, '$&\n')];
    const counts = [...stored, ...kept].map((data) => make({ message: { role: 'user', parts: [{ type: 'file', data }] } }).attachments.length);
    assert.deepEqual(counts, [1, 1, 0, 0, 0, 0, 0]);
  });

  it('are never referred to by the text of a client', () => {
    for (const text of [`\u0001${SHA}`, `\u0001${SHA} and more`, `${'long '.repeat(20_000)}\u0001${'a'.repeat(64)}`]) {
      const { messages } = appended(make({ message: say(text) }));
      const parts = Buffer.from(messages[0]?.partsText ?? []);
      assert.deepEqual([findReferences(parts), JSON.parse(parts.toString())], [[], [{ type: 'text', text }]]);
    }
  });

  it('are the same again after a message was read with links and sent back', () => {
    const urls = ['image/png', 'image/svg+xml;charset=utf-8', ''].map((type) => `data:${type};base64,${BASE64}`);
    const parts = [{ type: 'image', image: BASE64 }, ...urls.map((url) => ({ type: 'file', url }))];
    const sent = Buffer.from(appended(make({ message: { role: 'user', parts } })).messages[0]?.partsText ?? []);
    const shown = JSON.parse(withLinks('a/b', sent).toString()) as Record<string, string>[];
    const path = `/v1/contexts/a%2Fb/attachments/${SHA}`;
    assert.deepEqual(shown.map(({ image, url }) => image ?? url), [`${path}?base64`, path, `${path}?type=image%2Fsvg%2Bxml%3Bcharset%3Dutf-8`, `${path}?type=`]);
    const body = Buffer.from(JSON.stringify({ message: { role: 'user', parts: shown } }));
    assert.deepEqual(linksIn(body), [SHA]);
    const again = appended(makeCommand(body, { ...REQUEST, linked: new Map([[SHA, BASE64.slice(0, 16)]]) }, LIMITS, () => 1));
    assert.equal(Buffer.from(again.messages[0]?.partsText ?? []).toString(), sent.toString());
  });

  it('are found by their links, whose slashes may be escaped', () => {
    const part = { type: 'image', image: `/v1/contexts/other/attachments/${SHA}` };
    const body = JSON.stringify({ message: { role: 'user', parts: [part, { type: 'text', text: `attachments/${'b'.repeat(64)} and attachments/${'c'.repeat(60)}` }] } });
    for (const sent of [body, body.replaceAll('/', '\\/')]) {
      assert.deepEqual(linksIn(Buffer.from(sent)), [SHA]);
      const linked = new Map([[SHA, 'iVBORw0KGgoAAAAN']]);
      const { messages } = appended(makeCommand(Buffer.from(sent), { ...REQUEST, linked }, LIMITS, () => 1));
      assert.deepEqual(findReferences(messages[0]?.partsText ?? assert.fail()).map(({ sha }) => sha), [SHA]);
    }
  });
});

it('finds the references among any escapes', async () => {
  const piece = fc.constantFrom('\\', '\\', '\\n', 'u', 'u0001', '\\u0001', '\\u0001', 'a'.repeat(63), 'a'.repeat(64), '0', 'g', 'x'.repeat(70));
  const property = fc.property(fc.array(piece, { maxLength: 30, size: 'max' }), (pieces) => {
    const text = pieces.join('');
    const expected = [...text.matchAll(/\\(?:u0001([0-9a-f]{64})|.)/g)].flatMap(({ index, 1: sha }) => (sha === undefined ? [] : { start: index, end: index + 70, sha }));
    assert.deepEqual(findReferences(Buffer.from(text)), expected);
  });
  await fc.assert(property, { numRuns: 2000 });
});
