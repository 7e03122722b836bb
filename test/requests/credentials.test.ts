/** Credentials for other servers stay out of a record, and nothing else does. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Slot } from '../../src/contexts/index.ts';
import { storedForm } from '../../src/requests/encode.ts';

const stored = (value: unknown) =>
  JSON.parse(storedForm(Buffer.from(JSON.stringify(value)), Slot.tools).toString());

const HOLDERS: Record<string, (secret: string) => object> = {
  "an MCP server's token": (authorization) => [{ type: 'mcp', authorization }],
  'its headers': (secret) => [{ type: 'mcp', headers: { 'X-Own-Name': secret } }],
  'its URL': (secret) => [{ server_url: `https://${secret}@a.example/mcp?v=2&api_key=${secret}` }],
  'its environment': (secret) => [{ type: 'mcp', env: { CRM_LOGIN: secret } }],
  "Anthropic's mcp_servers": (secret) => ({
    mcp_servers: [{ type: 'url', name: 'crm', authorization_token: secret }],
  }),
  "LiteLLM's keys": (secret) => ({ api_key: secret, aws_secret_access_key: secret }),
  "Azure's data sources": (key) => ({
    data_sources: [{ parameters: { authentication: { type: 'api_key', key } } }],
  }),
  "a gateway's own members": (secret) => ({
    connectionString: secret,
    private_key: secret,
    auth: { bearer: secret },
  }),
  "a container's secrets": (value) => [
    { network_policy: { domain_secrets: [{ domain: 'a.example', name: 'KEY', value }] } },
  ],
};

for (const [name, holding] of Object.entries(HOLDERS)) {
  test(`redacted: ${name}`, () =>
    assert.deepEqual(stored(holding('s3cr3t')), holding('[redacted]')));
}

test('schemas, limits and ordinary texts stay', () => {
  const properties = { password: { type: 'string', description: 'Her new password.' } };
  const plain = {
    tools: [{ name: 'reset_password', description: 'See https://a.example/?key=1', properties }],
    max_tokens: 5,
    prompt_cache_key: 'chat-7',
    eos_token: '</s>',
  };
  assert.deepEqual(stored(plain), plain);
});
