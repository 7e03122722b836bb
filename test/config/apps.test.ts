/** FASTPACA_APPS_FILE: its format, its mistakes, and the keys that it names. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Apps } from '../../src/config/apps.ts';
import { loadConfig } from '../../src/config/config.ts';
import { loadEnvironment } from '../../src/config/environment.ts';
import { takeSettings } from '../../src/config/setting-options.ts';
import { newDirectory } from '../storage/stores.ts';

const file = join(newDirectory(), 'apps.json');
const keyed = (key_env: string) => JSON.stringify({ a: { upstream: { url: 'echo', key_env } } });

function open(content: string | Buffer, env = {}): Promise<Apps> {
  writeFileSync(file, content);
  return Apps.open(loadConfig({ FASTPACA_APPS_FILE: file, ...env }));
}

test('an entry goes before *, and null cancels a field, in each encoding', async () => {
  const text = '\ufeff{"a":{"ttl_seconds":null},\r\n"*":{"ttl_seconds":9,"token_budget":"none"}}';
  for (const encoding of ['utf8', 'utf16le'] as const) {
    const apps = await open(Buffer.from(text, encoding));
    assert.deepEqual(apps.of('a'), { tokenBudget: 'none', ifStoreFails: 'fail' });
    assert.equal(apps.of('constructor').ttlSeconds, 9);
    assert.equal(apps.of(undefined).ttlSeconds, undefined);
    assert.deepEqual(apps.names(), ['a']);
  }
});

test('a mistake names its application, field and cause, and no key', async () => {
  const mistakes: [string, RegExp][] = [
    ['{"a":{},"*":{"ttl_seconds":"30d"}}', /"\*": ttl_seconds must be an integer/],
    ['{"a":{"ttl":null}}', /"a": ttl is not a known field/],
    ['{"a":{"policy":{"strategy":"sum"}}}', /"a": policy.strategy must be one of/],
    ['{"a":{"token_budget":0}}', /"a": token_budget must be .* or "none"/],
    ['{"a":{"max_usd_per_day":"5"}}', /"a": max_usd_per_day must be a number/],
    ['{"a":{"upstream":{"url":"localhost:8000"}}}', /"a": upstream.url must be/],
    ['{"a-*":{}}', /"a-\*": its name must be/],
    ['{"a":{},"a":{}}', /"a": it is listed twice/],
    ['{"a":{"upstream":{"url":"}","url":""}}}', /"a": upstream.url is listed twice/],
    [keyed('sk-secret'), /"a": upstream.key_env must name a variable/],
    [keyed('FASTPACA_CLUSTER_SECRET'), /names a setting of the node/],
    [keyed('OWN_KEY'), /"a": anyone who reaches 0.0.0.0 could spend .*OWN_KEY/],
  ];
  for (const [text, message] of mistakes)
    await assert.rejects(open(text, { OWN_KEY: 'k', FASTPACA_OPEN: 'true' }), message);
});

test('key_env finds its variable in an environment file', async () => {
  const path = `${file}.env`;
  writeFileSync(path, `OWN_KEY=k\nOTHER=1\nFASTPACA_APPS_FILE=${file}\nFASTPACA_HOST=127.0.0.1`);
  const { variables } = loadEnvironment({}, { execArgv: ['--env-file', path], dotenv: false });
  assert.equal((await open(keyed('OWN_KEY'), variables)).of('a').upstream?.key, 'k');
  assert.equal(variables['OTHER'], undefined);
});

test('a second --upstream gets a warning that names the file', () => {
  const { warnings } = takeSettings(['--upstream-url=http://localhost', '--upstream', 'echo']);
  assert.match(warnings.join(), /^--upstream is given more than once.*FASTPACA_APPS_FILE/);
});
