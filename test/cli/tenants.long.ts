/** The command line with keys, rights and tenants, against a real node. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { decodeJwt } from 'jose';
import { serve } from '../support/http-server.ts';
import { openDatabase } from '../support/postgres/postgres.ts';
import { ClusterProcesses, until } from '../support/processes.ts';
import { execute, ROOT } from '../support/programs.ts';
import { acme, ACME_IDS, assertRefused, cli, contentOf, cwd, idsIn } from './tenants-setup.ts';
import { inTenant, keysFile, OPERATOR, output, PHOTO, settings, url } from './tenants-setup.ts';

const FIELDS = ['context', 'seq', 'snippet', 'inserted_at', 'score'];

function placesIn(lines: string): string[] {
  return (lines.match(/.+/g) ?? [])
    .map((line) => JSON.parse(line))
    .map(({ context, seq }) => `${context}#${seq}`);
}

describe('search without Postgres', { concurrency: 2 }, () => {
  const ada = '--tenant trips -m user_id=ada';
  const search = (line: string) => cli(OPERATOR, `search ${line}`);
  const places = async (line: string) => placesIn(await output(OPERATOR, `search --json ${line}`));

  before(async () => {
    const trips = inTenant('trips');
    await trips.context('a-1', { metadata: { user_id: 'ada' } }).append([
      {
        role: 'user',
        content: 'My flight to Lisbon leaves on Friday \x1b[31mnight',
        inserted_at: '2025-01-01T00:00:00Z',
      },
      { role: 'assistant', content: 'Noted.', inserted_at: '2025-01-01T00:00:01Z' },
    ]);
    await trips
      .context('a-10', { metadata: { user_id: 'ada' } })
      .append([{ role: 'user', content: 'No flight on Friday' }]);
    await trips
      .context('b-1', { metadata: { user_id: 'bob', plan: '' } })
      .append([{ role: 'user', content: 'A flight to Lisbon' }]);
    const notes = Array.from({ length: 300 }, (_, i) => ({
      role: 'user',
      content: i % 5 === 0 ? 'Receipt of many things that were bought. '.repeat(30) : 'Fine',
    }));
    await trips.context('notes').append(notes);
  });

  test('ranks within a scope, and prints the messages that match', async () => {
    assert.deepEqual(await places(`which flights go towards Lisbon? ${ada}`), ['a-1#1', 'a-10#1']);
    assert.deepEqual(await places('Lisbon flights --tenant trips --prefix b-'), ['b-1#1']);
    assert.deepEqual(await places('Lisbon flights --tenant trips --user bob'), ['b-1#1']);
    assert.deepEqual(await places('"to Lisbon" --tenant trips --user bob'), ['b-1#1']);
    assert.deepEqual(await places('Lisbon flights --tenant trips --context a-10'), ['a-10#1']);
    assert.deepEqual(await places(`flights --since 30d ${ada}`), ['a-10#1']);
    assert.deepEqual(await places(`flights --until 2025-06-01 ${ada}`), ['a-1#1']);
    assert.deepEqual(await places(`--until 2025-06-01 ${ada}`), ['a-1#1', 'a-1#2']);
    const { out, err } = await search(`Lisbon flights --json -n 1 ${ada}`);
    assert.deepEqual([Object.keys(JSON.parse(out)), err], [[...FIELDS, 'role'], '']);
    const receipts = await places('receipts -n 55 --tenant trips --context notes');
    assert.equal(new Set(receipts.filter((place) => /[16]$/.test(place))).size, 55);
    const ofKey = placesIn(await output('support', 'search acme or Grüße --json'));
    assert.deepEqual(ofKey.toSorted(), ['chat#6', 't-1#1', 't-2#1', 'u-1#1']);
  });

  test('a phrase, a part of a word and an empty value are searched literally', async () => {
    assert.deepEqual(await places(`"flight on Friday" ${ada}`), ['a-10#1']);
    assert.deepEqual(await places('"on Friday" --tenant trips --context a-1'), ['a-1#1']);
    assert.deepEqual(await places(`Lisb ${ada}`), ['a-1#1']);
    assert.deepEqual(await places('flight --tenant trips -m plan='), ['b-1#1']);
    assert.match(await output('support', 'search "Be brief"'), /^chat /m);
    assert.match(await output('support', 'search "Be brief" --context chat'), /^chat /m);
  });

  test('without a scope all words must occur, and a note says what was searched', async () => {
    const { out, err } = await search('flight Lisbon --tenant trips --json');
    assert.deepEqual(placesIn(out), ['b-1#1', 'a-1#1']);
    assert.equal(err, 'fastpaca: note: There is no archive. Searched all 4 conversations.\n');
  });

  test('a terminal shows passages, without the escapes of their text', async () => {
    const line = `'${process.execPath}' '${join(ROOT, 'cli/fastpaca.js')}' search Lisbon ${ada}`;
    const env = {
      FASTPACA_URL: url,
      FASTPACA_API_KEY: OPERATOR,
      NO_COLOR: '1',
      PATH: process.env['PATH'],
    };
    const { stdout } = await promisify(execFile)('script', ['-qfec', line, '/dev/null'], { env });
    assert.match(stdout, /^a-1\s+#1 user, 2025-01-01\s+My flight to Lisbon leaves on Friday night/);
  });

  test('refuses a scope that is empty, unknown or outside the key', async () => {
    await assertRefused('acme', 'search acme --prefix=', /must not be empty/, 2);
    await assertRefused('acme', 'search --prefix a', /words.*--since/, 2);
    await assertRefused('acme', 'search acme --context none', /context_not_found/);
    await assertRefused('support', 'search acme --prefix x', /covers no conversation/);
  });

  test('notes an incomplete answer', async (t) => {
    const proxy = await serve(t, async ({ url: path = '', headers }, response) => {
      const answer = await fetch(url + path, {
        headers: { authorization: headers.authorization ?? '', 'fastpaca-tenant': 'trips' },
      });
      response.writeHead(answer.status, { 'content-type': 'application/json' });
      response.end((await answer.text()).replace('"complete":true', '"complete":false'));
    });
    const line = `flight Lisbon ${ada} --url ${proxy}`;
    assert.match((await search(`${line} --json`)).err, /note: The search is incomplete/);
  });
});

test('a backup of the cluster keeps the tenants apart', async (t) => {
  const second = await ClusterProcesses.create(1, settings);
  t.after(() => second.stop());
  const node = second.node(0);
  await output(OPERATOR, 'backup all');
  const restored = await execute('cli/fastpaca.js', ['restore', 'all'], { cwd, env: node.env });
  assert.equal(restored.code, 0, restored.err);
  await node.startReady();
  for (const tenant of ['acme', 'globex', undefined]) {
    assert.deepEqual(
      await contentOf(inTenant(tenant, node.url)),
      await contentOf(inTenant(tenant)),
    );
  }
  assert.deepEqual(idsIn(await output('acme', `ls --json --order id --url ${node.url}`)), ACME_IDS);
});

test('search takes each prefix of a key, and erase-tenant clears the archive', async (t) => {
  const database = await openDatabase();
  const archiving = await ClusterProcesses.create(1, {
    ...settings,
    DATABASE_URL: database.url,
    FASTPACA_ARCHIVER_ENABLED: 'true',
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  });
  t.after(() => archiving.stop().finally(() => database.close()));
  const node = archiving.node(0);
  await node.startReady();
  const at = `--url ${node.url}`;
  for (const id of ['t-1', 'u-1', 'hidden']) {
    const context = inTenant('acme', node.url).context(id);
    await context.append([{ role: 'user', content: 'The brakes squeal' }]);
  }
  await output('acme', `export --all --output saved.jsonl ${at}`);
  await until('the index', async () => {
    const { code, out } = await cli('acme', `search brakes --json ${at}`);
    return code === 0 && out.trim().split('\n').length === 3;
  });
  for (const q of ['brakes', '"brakes squeal"']) {
    const found = await output('support', `search ${q} ${at}`);
    assert.deepEqual(found.match(/^\S+/gm)?.toSorted(), ['ID', 't-1', 'u-1']);
  }
  const phrase = await cli('acme', `search "brakes squeal" --context t-1 --json ${at}`);
  assert.deepEqual([placesIn(phrase.out), phrase.err], [['t-1#1'], '']);
  assert.deepEqual(Object.keys(JSON.parse(phrase.out)), FIELDS);
  assert.match(await output('acme', `search brakes -m user_id=none ${at}`), /^Nothing found/);

  assert.match(await output(OPERATOR, `erase-tenant acme --yes ${at}`), /^Erased 3 conversations/);
  assert.deepEqual(await database.query('SELECT seq FROM messages'), []);
  await assertRefused('acme', `append t-1 again --create ${at}`, /context_purged/);
  assert.match(
    await output(OPERATOR, `import saved.jsonl --tenant acme-2 ${at}`),
    /3 messages added/,
  );
});

test('a generated key works with its rights, and gets narrower tokens', async () => {
  fs.chmodSync(keysFile, 0o640);
  const line = 'key new --rights read --tenant acme --contexts t-* --expires 2999-01-31';
  const key = (await output('', `${line} --file keys.json`)).trim();
  assert.equal(fs.statSync(keysFile).mode & 0o777, 0o640);
  assert.ok(!fs.readFileSync(keysFile, 'utf8').includes(key));
  const headers = { authorization: `Bearer ${key}` };
  await until('the new key', async () => (await fetch(`${url}/v1/access`, { headers })).ok);
  assert.match(
    await output(key, 'whoami'),
    /^Caller +key new\nTenant +acme\nRights +read\nContexts +t-\*\nExpires +2999-01-31T00:00/,
  );
  const token = (await output('acme', 'token --contexts t-2 --expires 1h --subject ada')).trim();
  const { sub, scope, exp = 0 } = decodeJwt(token);
  assert.deepEqual([sub, scope, Math.round((exp - Date.now() / 1000) / 900)], ['ada', 'read', 4]);
  const { entry } = JSON.parse(
    await output('', 'key a --rights read --expires 90d --file own --json'),
  );
  assert.equal(Math.round((Date.parse(entry.expires_at) - Date.now()) / 86_400_000), 90);
  assert.equal(fs.statSync(join(cwd, 'own')).mode & 0o777, 0o600);
  assert.deepEqual(idsIn(await output(token, 'ls --json')), ['t-2']);

  fs.writeFileSync(join(cwd, 'notes'), 'a secret');
  const files = fs.readdirSync(cwd).toSorted();
  await assertRefused('', 'key a --rights read --file notes', /not a JSON list of keys/);
  await assertRefused('', 'key a --rights read --expires 2999-02-30', /like 90d/, 2);
  assert.deepEqual(fs.readdirSync(cwd).toSorted(), files);
  assert.equal(fs.readFileSync(join(cwd, 'notes'), 'utf8'), 'a secret');
});

test('a key for any tenant appends in the one that it names, and removes nothing', async () => {
  const key = (await output('', 'key any --rights append --tenant * --file keys.json')).trim();
  const headers = { authorization: `Bearer ${key}` };
  await until('the new key', async () => (await fetch(`${url}/v1/access`, { headers })).ok);
  assert.match(await output(key, 'append new Hi --create --tenant auth0|17'), /^Added #1 to new/);
  await assertRefused(key, 'append new Hi --create', /Name one in Fastpaca-Tenant/);
  await assertRefused(key, 'rm new --yes --tenant auth0|17', /lacks the right "write"/);
  await assertRefused('', 'key a --rights read --contexts u-*/chat', /only at its end/, 2);
});

test('a key with prefixes and ids lists, exports and checks each of its conversations once', async () => {
  const [listed, filtered, exported, checked] = await Promise.all([
    output('support', 'ls --json --order id --reverse'),
    output('support', 'ls --json --metadata user_id=u-17'),
    output('support', 'export --all'),
    cli('support', 'doctor t-1 empty'),
  ]);
  assert.deepEqual(idsIn(listed), ['u-1', 't-2', 't-1', 'chat']);
  assert.deepEqual(idsIn(filtered), ['chat']);
  assert.deepEqual(idsIn(exported).toSorted(), ['chat', 't-1', 't-2', 'u-1']);
  assert.deepEqual(checked, {
    code: 0,
    out: '1 conversation checked, no problems.\n',
    err: 'fastpaca: note: empty is skipped: the key does not cover it\n',
  });
});

test('a command that the key may not finish names the reason, and changes nothing', async () => {
  const earlier = await contentOf(acme);
  const messages = [{ role: 'user', content: 'Hi' }];
  const two = ['t-9', 'x'].map((id) => JSON.stringify({ id, messages }));
  fs.writeFileSync(join(cwd, 'two.jsonl'), two.join('\n'));
  await Promise.all([
    assertRefused('writer', 'show chat', /lacks the right "read"\. 'fastpaca whoami' shows/),
    assertRefused('reader', 'import two.jsonl', /lacks the right "write", which import needs/),
    assertRefused('support', 'import two.jsonl', /does not cover the conversation "x"/),
    assertRefused('support', 'rm t-1 empty --yes', /does not cover the conversation "empty"/),
    assertRefused('owner', 'backup refused', /lacks the right "read", which backup needs/),
    assertRefused(OPERATOR, 'backup refused --tenant acme', /for the whole cluster/, 2),
    assertRefused('owner', 'erase-tenant acme --yes', /cannot act in the tenant "acme"/),
    assertRefused(OPERATOR, 'erase-tenant acme', /needs --yes/, 2),
  ]);
  assert.deepEqual(await contentOf(acme), earlier);
  assert.ok(!fs.existsSync(join(cwd, 'refused')));
});

test('--tenant is refused if a proxy drops its header', async (t) => {
  const proxy = await serve(t, async ({ url: path = '', headers }, response) => {
    const answer = await fetch(url + path, {
      headers: { authorization: headers.authorization ?? '' },
    });
    response.writeHead(answer.status, { 'content-type': 'application/json' });
    response.end(await answer.text());
  });
  const at = `--url ${proxy}`;
  await assertRefused(OPERATOR, `rm chat --yes --tenant acme ${at}`, /ignores the tenant acme/);
});

test('export and import bring back all conversations of one tenant, and only those', async () => {
  // Left by an interrupted export without a tenant.
  fs.writeFileSync(join(cwd, 'acme.jsonl.fastpaca.part'), '{"id":"chat","messages":[]}\n');
  await output('reader', 'export --all --output acme.jsonl');
  await output(OPERATOR, 'import acme.jsonl --tenant copy');
  const copied = await contentOf(inTenant('copy'));
  assert.deepEqual(
    copied.map(({ id }) => id),
    ACME_IDS,
  );
  assert.deepEqual(copied, await contentOf(acme));
  assert.ok(JSON.stringify(copied).includes(PHOTO));
  assert.match(await output('acme', 'import acme.jsonl'), /5 conversations: 0 messages added/);
});

test('an export of all tenants continues, and imports into the same tenants or none', async (t) => {
  const tenants = [undefined, 'acme', 'globex'];
  const all = await output(OPERATOR, 'export --all-tenants');
  // The first tenant's `chat` is written, and those of the others are not.
  fs.writeFileSync(join(cwd, 'all.jsonl.@all.fastpaca.part'), `${all.split('\n')[0]}\n`);
  assert.match(await output(OPERATOR, 'export --all-tenants -o all.jsonl'), /1 of them before/);
  assert.equal(fs.readFileSync(join(cwd, 'all.jsonl'), 'utf8'), all);
  await output(OPERATOR, 'export --all-tenants --format openai -o openai.jsonl');

  const other = await ClusterProcesses.create(1, settings);
  t.after(() => other.stop());
  await other.node(0).startReady();
  const there = other.node(0).url;
  for (const file of ['all.jsonl', 'openai.jsonl']) {
    const line = `import ${file} --url ${there}`;
    await assertRefused('acme', line, /belongs to no tenant, and this import acts in acme/);
    await assertRefused(OPERATOR, `${line} --tenant acme`, /without --tenant. Nothing was stored/);
  }
  assert.deepEqual(await contentOf(inTenant('acme', there)), []);
  await output(OPERATOR, `import all.jsonl --url ${there}`);
  for (const tenant of tenants) {
    assert.deepEqual(await contentOf(inTenant(tenant, there)), await contentOf(inTenant(tenant)));
  }
  await output(OPERATOR, `import openai.jsonl --prefix o- --url ${there}`);
  const copy = inTenant('globex', there).context('o-chat');
  assert.deepEqual((await copy.info()).metadata, {});
  assert.match(JSON.stringify(await copy.getTail()), /chat of globex/);

  await assertRefused('acme', 'export --all-tenants', /is no operator's/);
  await assertRefused(OPERATOR, 'export --all-tenants --tenant acme', /but not both/, 2);
  await assertRefused(OPERATOR, 'export chat --all-tenants', /name the conversations, or/, 2);
});

test('export --since takes the conversations that were written since, each whole', async () => {
  const dated = inTenant('dated');
  const hello = [{ role: 'user', content: 'Hello' }];
  for (const [id, day] of [
    ['old', '01'],
    ['edge', '02'],
    ['resumed', '01'],
  ] as const) {
    const imported = { updated_at: `2025-03-${day}T00:00:00Z` };
    const body = { messages: hello, create: {}, imported };
    await dated.request({ method: 'POST', path: `/contexts/${id}/messages`, body });
  }
  await dated.context('resumed').append(hello);
  const since = (time: string) => output(OPERATOR, `export --tenant dated --since ${time}`);
  assert.deepEqual(idsIn(await since('2025-03-02')), ['edge', 'resumed']);
  assert.equal(JSON.parse(await since('1h')).messages.length, 2);
  await assertRefused(OPERATOR, 'export --since soon', /Use a time such as/, 2);
});

test('erase-tenant ends when nothing of the tenant is left, and spares the others', async () => {
  const others = (): Promise<unknown> => Promise.all([acme, inTenant(undefined)].map(contentOf));
  const earlier = await others();
  await output('writer', 'rm other --yes');
  assert.match(await output('owner', 'erase-tenant globex --yes'), /^Erased all conversations/);
  const again = await inTenant(undefined).request({ method: 'DELETE', path: '/tenants/globex' });
  assert.equal(again, null);
  assert.deepEqual(await contentOf(inTenant('globex')), []);
  assert.deepEqual(await others(), earlier);
  await assertRefused(OPERATOR, 'ls --tenant=', /A tenant has 1 to 64/, 2);
});
