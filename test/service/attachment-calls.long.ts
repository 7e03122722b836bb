/** Files in messages: stored once, shown as they were sent or as links, and copied with a fork. erasure-files.long.ts erases some. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { describe, test } from 'node:test';
import { call, startCluster } from '../support/processes.ts';

const MiB = 1024 * 1024;
/** Random, so that nothing can compress it, behind the signature of its type. */
const file = (bytes: number, signature: string): Buffer => Buffer.concat([Buffer.from(signature, 'hex'), randomBytes(bytes - signature.length / 2)]);
const png = (bytes: number): Buffer => file(bytes, '89504e470d0a1a0a0000000d');
const dataUrl = (photo: Buffer): string => `data:image/png;base64,${photo.toString('base64')}`;
const ask = (photo: Buffer, extra: object = {}): object => ({ role: 'user', parts: [{ type: 'text', text: 'What is this?' }, { type: 'file', mediaType: 'image/png', filename: 'photo.png', url: dataUrl(photo) }], ...extra });

type Message = { seq: number; parts: Record<string, unknown>[] };

const cluster = await startCluster(3);

describe('files in messages', () => {
  const url = (id: string, path = '', node = 0): string => `${cluster.node(node).url}/v1/contexts/${id}${path}`;
  const append = async (id: string, message: object, options: object = {}): Promise<void> => {
    const { status, text } = await call(url(id, '/messages'), 'POST', { message, create: true, ...options });
    assert.equal(status, 201, text.slice(0, 300));
  };
  const messages = async (id: string, query = '', node = 0): Promise<Message[]> => (await call(url(id, `/messages${query}`, node))).json['messages'] as Message[];
  const content = async (path: string, node = 0): Promise<{ response: Response; bytes: Buffer }> => {
    const response = await fetch(`${cluster.node(node).url}${path}`);
    return { response, bytes: Buffer.from(await response.arrayBuffer()) };
  };

  test('come back unchanged from every node, or as links to their content', async () => {
    const photo = png(2 * MiB);
    await append('photos', ask(photo));
    const sha = hash('sha256', photo);
    const path = `/v1/contexts/photos/attachments/${sha}`;
    for (const node of [0, 1, 2]) {
      const [shown] = await messages('photos', '', node);
      assert.ok(shown?.parts[1]?.['url'] === dataUrl(photo), `node ${node} changed the photo`);
      assert.equal((await messages('photos', '?attachments=links', node))[0]?.parts[1]?.['url'], path);
      const { response, bytes } = await content(path, node);
      assert.deepEqual([response.status, response.headers.get('content-type'), response.headers.get('content-length')], [200, 'image/png', String(photo.length)]);
      assert.ok(bytes.equals(photo));
    }
    assert.equal((await content(path.replace(sha, hash('sha256', sha)))).response.status, 404);
    const listed = await call(`${cluster.node(0).url}/v1/contexts?prefix=photos&include=last_message`);
    assert.ok(listed.text.includes(path) && listed.text.length < 2000);
  });

  test('reach each provider in its own form, also from tool results', async () => {
    const [photo, scan] = [png(200_000), file(300_000, '255044462d312e37')];
    await append('models', ask(photo));
    await append('models', { role: 'user', parts: [{ type: 'document', source: { type: 'base64', media_type: 'application/pdf', data: scan.toString('base64') } }] });
    await append('models', { role: 'assistant', parts: [{ type: 'tool-call', toolCallId: 'a', toolName: 'look', input: {} }] });
    await append('models', { role: 'tool', parts: [{ type: 'tool-result', toolCallId: 'a', toolName: 'look', output: { type: 'content', value: [{ type: 'image-data', mediaType: 'image/png', data: photo.toString('base64') }] } }] });
    for (const provider of ['openai', 'anthropic', 'ai-sdk']) {
      const { status, text } = await call(url('models', `/context?full=true&for=${provider}`));
      assert.equal(status, 200);
      assert.equal(text.split(photo.toString('base64')).length, 3, `${provider}: the photo is there twice`);
      assert.ok(text.includes(scan.toString('base64')), provider);
      assert.ok(!text.includes('u0001'), provider);
    }
    const { json } = await call(url('models', '/context?full=true'));
    assert.ok((json['used_tokens'] as number) < 5000);
  });

  test('may have 32 MiB, and are stored once, however often they are sent', async () => {
    const video = file(32 * MiB, '000000186674797069736f6d');
    const message = { role: 'user', id: 'm1', parts: [{ type: 'file', mediaType: 'video/mp4', url: `data:video/mp4;base64,${video.toString('base64')}` }] };
    await append('video', message);
    // As a chat saves its messages again: what it read as links means the same files.
    const [linked] = await messages('video', '?attachments=links');
    const again = await call(url('video', '/messages'), 'POST', { message: { role: 'user', id: 'm1', parts: linked?.parts }, upsert: true });
    assert.deepEqual([again.status, again.json['version']], [201, 1]);
    await append('video', { ...message, id: 'm2' });
    const { bytes } = await content(`/v1/contexts/video/attachments/${hash('sha256', video)}`, 1);
    assert.ok(bytes.equals(video));
  });

  test('stay text where a model reads them as text, and count as such', async () => {
    const base64 = png(90_000).toString('base64');
    await append('text', { role: 'user', parts: [{ type: 'text', text: base64 }] });
    const [shown] = await messages('text', '?attachments=links');
    assert.equal(shown?.parts[0]?.['text'], base64);
    assert.ok(((await call(url('text'))).json['used_tokens'] as number) > 50_000);
    const report = Buffer.from('a line of a report\n'.repeat(10_000)).toString('base64');
    await append('text', { role: 'user', parts: [{ type: 'file', mediaType: 'text/plain', url: `data:text/plain;base64,${report}` }] });
    assert.match((await call(url('text', '/context?full=true&for=openai'))).text, /a line of a report\\na line/);
  });

  test('are copied with a fork, and stay while a message has them', async () => {
    const photo = png(500_000);
    await append('source', ask(photo));
    await append('source', ask(photo));
    assert.equal((await call(url('source', '/fork'), 'POST', { id: 'copy' })).status, 201);
    assert.equal((await call(url('source', '?purge=true'), 'DELETE')).status, 202);
    assert.equal((await call(url('copy', '/messages/1?erase=true'), 'DELETE')).status, 200);
    const [shown] = await messages('copy');
    assert.ok(shown?.seq === 2 && shown.parts[1]?.['url'] === dataUrl(photo));
  });
});
