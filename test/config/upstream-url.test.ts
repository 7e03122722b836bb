/** People paste the URL of a call from a provider's examples, where a base URL is wanted. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseApps } from '../../src/config/apps-file.ts';
import { loadConfig } from '../../src/config/config.ts';

const BASES = {
  'http://models/v1/chat/completions': 'http://models/v1',
  'http://models/api/chat/completions/?api-version=1': 'http://models/api?api-version=1',
  'http://models/v1/responses': 'http://models/v1',
  'http://models/v1/messages': 'http://models/v1',
  'http://models/teams/messages': 'http://models/teams/messages',
  'http://chat/completions': 'http://chat/completions',
  'http://models/v1?for=/chat/completions': 'http://models/v1?for=/chat/completions',
};

test('the path of a call is taken off the URL of an upstream', () => {
  for (const [url, base] of Object.entries(BASES)) {
    assert.equal(loadConfig({ FASTPACA_UPSTREAM_URL: url }).upstream?.url, base);
    assert.equal(parseApps({ a: { upstream: { url } } }, String).get('a')?.upstream?.url, base);
  }
  const { upstream } = loadConfig({ FASTPACA_ANTHROPIC_URL: 'http://models/v1/messages' });
  assert.equal(upstream?.anthropic?.url, 'http://models/v1');
});
