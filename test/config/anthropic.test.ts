/** The settings of the upstream for Anthropic's API. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadConfig } from '../../src/config/config.ts';
import { takeSettings } from '../../src/config/setting-options.ts';

const FASTPACA_ANTHROPIC_URL = 'https://models.example';
const KEYED = { FASTPACA_ANTHROPIC_URL, FASTPACA_ANTHROPIC_KEY: 'hunter2' };

test('the URL is taken with or without its /v1', () => {
  const cases = {
    'https://models.example': 'https://models.example/v1',
    'https://models.example/': 'https://models.example/v1',
    'https://models.example/v1': 'https://models.example/v1',
    'https://models.example/v1/': 'https://models.example/v1',
    'https://models.example/anthropic/?team=a': 'https://models.example/anthropic/v1?team=a',
    'http://v1': 'http://v1/v1',
    echo: 'echo',
  };
  for (const [given, url] of Object.entries(cases)) {
    const { upstream } = loadConfig(takeSettings(['--anthropic', given]).settings);
    assert.deepEqual([upstream?.url, upstream?.anthropic], [null, { url, key: null }]);
  }
});

test('no error repeats the key or the query', () => {
  const wrong = {
    FASTPACA_ANTHROPIC_URL: ['models.example?key=hunter2', 'https://me:hunter2@models.example'],
    FASTPACA_ANTHROPIC_KEY: ['', 'Bearer hunter2', '"hunter2"'],
  };
  for (const [variable, values] of Object.entries(wrong)) {
    for (const value of values) {
      const load = () => loadConfig({ ...KEYED, FASTPACA_HOST: '127.0.0.1', [variable]: value });
      assert.throws(load, { variable, message: /^(?!.*hunter2)/ });
    }
  }
});

test('a key needs its own URL, and the other settings need either URL', () => {
  assert.throws(() => loadConfig({ FASTPACA_UPSTREAM_URL: 'echo', FASTPACA_ANTHROPIC_KEY: 'k' }), {
    message: 'FASTPACA_ANTHROPIC_URL must be set where FASTPACA_ANTHROPIC_KEY is.',
  });
  assert.throws(() => loadConfig({ FASTPACA_ANTHROPIC_URL, FASTPACA_UPSTREAM_KEY: 'k' }), {
    message: 'FASTPACA_UPSTREAM_URL must be set where FASTPACA_UPSTREAM_KEY is.',
  });
  const others = { FASTPACA_UPSTREAM_HEADERS: 'x-team', FASTPACA_SUMMARY_MODEL: 'small' };
  const { upstream } = loadConfig({ FASTPACA_ANTHROPIC_URL, ...others });
  assert.deepEqual([upstream?.headers, upstream?.summaryModel], [['x-team'], 'small']);
});

test('a node with this key and no keys of its own starts only on loopback', () => {
  assert.throws(
    () => loadConfig({ ...KEYED, FASTPACA_OPEN: 'true' }),
    /could spend FASTPACA_ANTHROPIC_KEY/,
  );
  for (const more of [{ FASTPACA_HOST: '127.0.0.1' }, { FASTPACA_API_KEY: 'k'.repeat(32) }])
    assert.equal(loadConfig({ ...KEYED, ...more }).upstream?.anthropic?.key, 'hunter2');
});
