import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadConfig } from '../../src/config/config.ts';
import { loadEnvironment } from '../../src/config/environment.ts';

const ON = {
  FASTPACA_HOST: '127.0.0.1',
  FASTPACA_ARCHIVER_ENABLED: 'true',
  DATABASE_URL: 'postgres://127.0.0.1/archive',
  FASTPACA_EMBEDDING_MODEL: 'small',
};
const UPSTREAM = { FASTPACA_UPSTREAM_URL: 'https://chat.test/v1', FASTPACA_UPSTREAM_KEY: 'chat' };
const OWN = { FASTPACA_EMBEDDING_URL: 'https://own.test/v1/embeddings' };

function serverOf(env: Record<string, string>): string {
  const { embedding } = loadConfig({ ...ON, ...env });
  return `${embedding?.url} ${embedding?.key}`;
}

test("the embedding model is the upstream's by default, whose key goes to no other URL", () => {
  assert.equal(serverOf(UPSTREAM), 'https://chat.test/v1 chat');
  assert.equal(serverOf({ ...UPSTREAM, ...OWN }), 'https://own.test/v1 null');
  assert.equal(serverOf({ ...OWN, FASTPACA_EMBEDDING_KEY: 'own' }), 'https://own.test/v1 own');
  assert.equal(loadConfig({ ...ON, ...OWN, FASTPACA_EMBEDDING_MODEL: '' }).embedding, null);
});

test('an embedding model needs a server and the archive, and its key a guard', () => {
  assert.throws(() => serverOf({}), /FASTPACA_EMBEDDING_URL/);
  const withoutArchive = { ...OWN, FASTPACA_ARCHIVER_ENABLED: 'false' };
  assert.throws(() => serverOf(withoutArchive), /needs the archive/);
  const open = { ...OWN, FASTPACA_EMBEDDING_KEY: 'own', FASTPACA_HOST: '0.0.0.0' };
  assert.throws(() => serverOf(open), /could spend FASTPACA_EMBEDDING_KEY/);
});

test('a server without an embedding model gets a warning', () => {
  const sources = { execArgv: [], dotenv: false };
  const { warnings } = loadEnvironment({ ...OWN }, sources);
  assert.match(warnings.join(), /_URL is ignored: set FASTPACA_EMBEDDING_MODEL/);
  assert.deepEqual(loadEnvironment({ ...ON, ...OWN }, sources).warnings, []);
});

test('the URL of an embeddings call is taken for its base', () => {
  const azure = 'https://own.test/openai/deployments';
  const bases = {
    [`${azure}/memory/embeddings?api-version=1`]: `${azure}/memory?api-version=1`,
    [`${azure}/embeddings/embeddings?api-version=1`]: `${azure}/embeddings?api-version=1`,
    [`${azure}/embeddings?api-version=1`]: `${azure}/embeddings?api-version=1`,
    'https://own.test/v1beta/openai/embeddings/': 'https://own.test/v1beta/openai',
    'https://own.test/embeddings': 'https://own.test',
    'http://embeddings': 'http://embeddings',
  };
  for (const [pasted, base] of Object.entries(bases)) {
    assert.equal(serverOf({ FASTPACA_EMBEDDING_URL: pasted }), `${base} null`);
  }
});

test('prefixes are empty by default, and keep their spaces', () => {
  const prefixesOf = (env: object) => loadConfig({ ...ON, ...OWN, ...env }).embedding?.prefixes;
  const ofE5 = { FASTPACA_EMBEDDING_MODEL: 'e5-small-v2' };
  assert.deepEqual(prefixesOf(ofE5), { query: '', passage: '' });
  const given = {
    FASTPACA_EMBEDDING_QUERY_PREFIX: 'q: ',
    FASTPACA_EMBEDDING_PASSAGE_PREFIX: 'p:\n',
  };
  assert.deepEqual(prefixesOf(given), { query: 'q: ', passage: 'p:\n' });
  assert.throws(() => prefixesOf({ FASTPACA_EMBEDDING_QUERY_PREFIX: '"q: "' }), /without quotes/);
});
