/** Credentials for other servers stay out of a record, and nothing else does. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Slot } from '../../src/contexts/index.ts';
import { redactedEvent } from '../../src/requests/credentials.ts';
import { storedForm } from '../../src/requests/encode.ts';

const storedText = (json: string, slot: number) => storedForm(Buffer.from(json), slot).toString();
const stored = (
  value: unknown,
  slot: number = Array.isArray(value) ? Slot.tools : Slot.parameters,
) => JSON.parse(storedText(JSON.stringify(value), slot));

const HOLDERS: Record<string, (secret: string) => object> = {
  "an MCP server's token": (authorization) => [{ type: 'mcp', authorization }],
  'its headers': (secret) => [{ type: 'mcp', headers: { 'X-Own-Name': secret, name: secret } }],
  'another URL': (secret) => ({
    api_base: `https://${secret}@a.example/grüße?v=2&api_key=${secret}`,
  }),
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
  'names that are one word': (secret) => ({ PGPASSWORD: secret, appsecret: secret }),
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

test("a tool server's URL keeps only its origin", () => {
  const url = 'https://ada:s3cr3t@a.example:8443/s/s3cr3t/mcp?s=s3cr3t#s3cr3t';
  const origin = 'https://a.example:8443';
  assert.deepEqual(stored([{ server_url: url }]), [{ server_url: origin }]);
  assert.deepEqual(stored({ mcp_servers: [{ url }] }), { mcp_servers: [{ url: origin }] });
  assert.deepEqual(stored([{ server_url: 'a.example/s3cr3t' }]), [{ server_url: '[redacted]' }]);
});

test('escapes hide no credential, and all other bytes stay', () => {
  const tools = (token: string, url: string) =>
    `[ {"n": 1.0, "d": "Grüße \\"token\\": \\u00fc", "\\u0061uthorization" : ${token}, "url":"${url}"} ]`;
  assert.equal(
    storedText(tools('"s3\\"cr3t"', 'https:\\/\\/a.example\\/s3cr3t'), Slot.tools),
    tools('"[redacted]"', 'https://a.example'),
  );
});

test('every one of many credentials is replaced', () => {
  const servers = (authorization: string) =>
    Array.from({ length: 5000 }, (_, i) => ({ server_label: `ü${i}`, authorization }));
  assert.deepEqual(stored(servers('s3cr3t')), servers('[redacted]'));
});

test('in a message, only the tools lose their credentials', () => {
  const lookup = { type: 'function', parameters: { examples: [{ password: 'abc' }] } };
  const item = (authorization: string) => ({ tools: [lookup, { type: 'mcp', authorization }] });
  assert.deepEqual(stored(item('s3cr3t'), Slot.messages), item('[redacted]'));
  const input = { password: 'abc', tools: [{ url: 'https://a.example/saw' }] };
  const answer = { role: 'assistant', content: [{ type: 'tool_use', input }] };
  assert.deepEqual(stored(answer, Slot.messages), answer);
});

test("a stream's events lose the credentials that they repeat", () => {
  const events = (authorization: string) => {
    const item = { type: 'tool_search_output', tools: [{ type: 'mcp', authorization }] };
    const response = { output: [item], metadata: { env: 'production', api_key: authorization } };
    return [{ item }, { response }, { delta: '{"tools":{"token":"a"}}' }].map((each) =>
      JSON.stringify(each),
    );
  };
  assert.deepEqual(events('s3cr3t').map(redactedEvent), events('[redacted]'));
});

test('a name counts by its whole words', () => {
  const plain = { secretary: 'Ada', forbearers: 'all', curl: 'https://a.example/?key=1' };
  const link = { page_url: 'https://a.example/?keyword=lamp&author=ada&zipcode=1&design=b' };
  assert.deepEqual(stored({ ...plain, ...link }), { ...plain, ...link });
});

test("a label is hidden if its name is a credential's", () => {
  const names = 'api_key X-API-Key apikey OPENAI_API_KEY_2 dbPassword token secret_value'.split(
    ' ',
  );
  const labels = (value: unknown) => Object.fromEntries(names.map((name) => [name, value]));
  assert.deepEqual(stored(labels('s3cr3t'), Slot.labels), labels('[redacted]'));
  assert.deepEqual(stored({ metadata: labels(1234) }), { metadata: labels('[redacted]') });
  const nested = (secret: string) => ({ metadata: { env: { CRM_LOGIN: secret } } });
  assert.deepEqual(stored(nested('s3cr3t')), nested('[redacted]'));
});

test("an error that quotes a tool server's URL keeps only its origin", () => {
  const failed = (url: string) => ({
    response: {
      error: { message: `Cannot reach ${url} in time` },
      output: [{ type: 'mcp_list_tools', error: `424 for '${url}'` }],
    },
  });
  const event = redactedEvent(JSON.stringify(failed('https://a.example/s/s3cr3t/mcp')));
  assert.deepEqual(JSON.parse(event), failed('https://a.example'));
});

test('a label under an ordinary name loses a bearer token, and the password of a URL', () => {
  const labels = { auth: 'Bearer s3cr3t-0123456789', hook: 'https://ada:s3cr3t@a.example/in' };
  assert.deepEqual(stored({ metadata: { ...labels, plan: 'Bearer bonds' } }), {
    metadata: { auth: '[redacted]', hook: 'https://[redacted]@a.example/in', plan: 'Bearer bonds' },
  });
});
