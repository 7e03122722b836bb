/** The manual's program with Spring AI, and Spring's RestClient, which sends no Content-Length. */
import assert from 'node:assert/strict';
import { request } from 'node:http';
import { test } from 'node:test';
import { call } from '../support/processes.ts';
import { assertChatStored, startSite } from './page.ts';

const JARS = '$LIBRARIES/spring/target/dependency';

const site = await startSite('java');

test('the gateway stores the chat of Spring AI', async () => {
  site.write('Support.java', site.block('java'));
  site.write('application.properties', site.block('properties'));
  const printed = await site.run(
    `export CLASSPATH="classes:${JARS}/*"`,
    'javac -d classes Support.java',
    'java shop.Support',
  );
  await assertChatStored(site, printed);
});

test('RestClient sends 1,000 appends from 50 threads, beside a stalled upload', async (t) => {
  const headers = { 'content-type': 'application/json', 'transfer-encoding': 'chunked' };
  const upload = request(`${site.url}/v1/contexts/slow/messages`, { method: 'POST', headers });
  t.after(() => upload.destroy());
  const answered = new Promise((resolve, reject) => {
    upload.on('response', ({ statusCode }) => resolve(statusCode)).on('error', reject);
  });
  const beginning = `{"create":true,"message":{"role":"user","content":"${'word '.repeat(40_000)}`;
  await new Promise((resolve) => upload.write(beginning, resolve));

  const printed = await site.run(
    // Without Reactor's jars, RestClient takes the JDK's HTTP client, as in a plain Spring program.
    `export CLASSPATH="classes:$(ls "${JARS}"/*.jar | grep -v reactor | paste -sd:)"`,
    'javac -d classes Appends.java',
    'java Appends',
  );
  assert.equal(printed, '{201=1000}\n');
  const { json } = await call(`${site.url}/v1/contexts?prefix=thread-`);
  const counts = (json['contexts'] as { message_count: number }[]).map((one) => one.message_count);
  assert.deepEqual(counts, Array(50).fill(20));

  upload.end('"}}');
  assert.equal(await answered, 201);
});
