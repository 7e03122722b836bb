import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { ConfigError, loadConfig, VARIABLES } from '../../src/config/config.ts';
import type { Config, Variable } from '../../src/config/config.ts';

const SECRET = 'sixteen-or-more-characters';
const EXAMPLE = new URL('../../fastpaca.example.env', import.meta.url);

function refused(env: Record<string, string>): ConfigError {
  try {
    loadConfig(env);
  } catch (error) {
    assert.ok(error instanceof ConfigError, String(error));
    assert.ok(!error.message.includes('\n'), 'one line');
    return error;
  }
  return assert.fail(`accepted ${JSON.stringify(env)}`);
}

test('each variable sets its own field, and has the documented default if it is empty', () => {
  const MiB = 1024 * 1024;
  const rows: [variable: string, field: keyof Config, unset: unknown, text: string, set?: unknown][] = [
    ['PORT', 'port', 4000, '1'],
    ['FASTPACA_HOST', 'host', '127.0.0.1', '::1', '::1'],
    ['FASTPACA_NODE_NAME', 'nodeName', null, 'a', 'a'],
    ['FASTPACA_ZONE', 'zone', null, 'eu:1', 'eu:1'],
    ['FASTPACA_RAFT_DATA_DIR', 'dataDir', 'data', '/d', '/d'],
    ['FASTPACA_CLUSTER_SIZE', 'clusterSize', 1, '1'],
    ['FASTPACA_CLUSTER_FOUNDER', 'clusterFounder', null, 'node-1', 'node-1'],
    ['FASTPACA_NODE_DEAD_AFTER_MS', 'nodeDeadAfterMs', 600_000, '1000'],
    ['FASTPACA_LOG_KEEP_BYTES', 'logKeepBytes', 4 * MiB, '65536'],
    ['FASTPACA_TOKEN_ESTIMATOR', 'tokenModel', 'gpt-4o', 'tiktoken:gpt-5.2', 'gpt-5.2'],
    ['FASTPACA_MAX_MESSAGE_BYTES', 'messageBytesMax', MiB, '1024'],
    ['FASTPACA_MAX_BODY_BYTES', 'bodyBytesMax', 48 * MiB, '1048576'],
    ['FASTPACA_MAX_DRAFT_BYTES', 'draftBytesMax', 4 * MiB, '1024'],
    ['FASTPACA_MAX_DRAFTS', 'draftsMax', 16, '1'],
    ['FASTPACA_MAX_DEPTH', 'depthMax', 64, '8'],
    ['FASTPACA_REQUEST_TIMEOUT_MS', 'requestTimeoutMs', 5000, '100'],
    ['FASTPACA_KEEP_ALIVE_MS', 'keepAliveMs', 780_000, '1000'],
    ['FASTPACA_STREAM_MAX_CONNECTIONS', 'streamConnectionsMax', null, '0'],
    ['FASTPACA_DISK_SOFT_FREE_BYTES', 'diskSoftFreeBytes', 512 * MiB, '134217728'],
    ['FASTPACA_DISK_HARD_FREE_BYTES', 'diskHardFreeBytes', 128 * MiB, '0'],
    ['FASTPACA_BALLAST_BYTES', 'ballastBytes', 64 * MiB, '0'],
    ['FASTPACA_TAIL_KEEP', 'tailKeep', 1000, '1'],
    ['FASTPACA_RATE_LIMIT', 'rateLimit', null, '600'],
    ['FASTPACA_CORS_ORIGINS', 'corsOrigins', [], 'https://a.example, http://localhost:3000', ['https://a.example', 'http://localhost:3000']],
    ['FASTPACA_CORS_ORIGINS', 'corsOrigins', [], '*', ['*']],
    ['FASTPACA_AUDIT', 'audit', 'off', 'File', { path: 'data/audit.jsonl' }],
    ['FASTPACA_JWT_ISSUER', 'jwt', null, ' ', null],
    ['FASTPACA_ADVERTISE', 'advertise', null, '[::1]:65535', '[::1]:65535'],
    ['FASTPACA_ALLOWED_HOSTS', 'allowedHosts', [], 'Store.example, .b.example', ['store.example', '.b.example']],
    ['FASTPACA_ALLOWED_HOSTS', 'allowedHosts', [], '*', ['*']],
    ['FASTPACA_AUDIT_READS', 'auditReads', 'operators', 'ALL', 'all'],
    ['FASTPACA_COLD_AFTER_MS', 'coldAfterMs', null, '0'],
    ['FASTPACA_COLD_AFTER_MS', 'coldAfterMs', null, '1000'],
    ['FASTPACA_APPS_FILE', 'appsFile', null, 'apps.json', 'apps.json'],
    ['FASTPACA_PRICES_FILE', 'pricesFile', null, 'prices.json', 'prices.json'],
  ];
  for (const [variable, field, unset, text, set = Number(text)] of rows) {
    assert.deepEqual(['', text].map((value) => loadConfig({ [variable]: value })[field]), [unset, set], variable);
  }
  for (const level of ['trace', 'debug', 'info', 'warn', 'error', 'silent']) assert.equal(loadConfig({ FASTPACA_LOG_LEVEL: level }).logLevel, level);
  const config = loadConfig({});
  assert.deepEqual([config.apiKeys, config.archiver, config.traces.url], [[], null, null]);
  assert.ok(Object.isFrozen(config) && Object.isFrozen(config.apiKeys) && Object.isFrozen(config.clusterSeeds));
  assert.equal(loadConfig({ OTEL_EXPORTER_OTLP_ENDPOINT: 'http://collector:4318' }).traces.url, 'http://collector:4318/v1/traces');
});

test('the founding size is 1 alone, else the larger of 3 and the seeds listed, unless given', () => {
  assert.equal(loadConfig({ FASTPACA_CLUSTER_SEED: 'a:1' }).clusterSize, 3);
  assert.equal(loadConfig({ FASTPACA_CLUSTER_SEED: 'a:1,b:1,c:1,d:1,e:1' }).clusterSize, 5);
  assert.equal(loadConfig({ FASTPACA_CLUSTER_SEED: 'a:1,b:1, a:1' }).clusterSeeds.length, 2);
  assert.equal(loadConfig({ FASTPACA_CLUSTER_SEED: 'a:1,b:1', FASTPACA_CLUSTER_SIZE: '2' }).clusterSize, 2);
});

test('a bad value is refused by name, with what was given and what is allowed', () => {
  const cases: [Record<string, string>, RegExp][] = [
    [{ PORT: 'http' }, /"http".*integer from 1 to 65535/],
    [{ PORT: '0' }, /integer from 1/],
    [{ PORT: '4e3' }, /integer/],
    [{ FASTPACA_NODE_NAME: 'a b' }, /letters/],
    [{ FASTPACA_NODE_NAME: 'x'.repeat(65) }, /64/],
    [{ FASTPACA_CLUSTER_SEED: 'a:1,b' }, /host:port/],
    [{ FASTPACA_CLUSTER_SEED: 'a:1,,b:2' }, /host:port/],
    [{ FASTPACA_CLUSTER_SEED: 'a:65536' }, /host:port/],
    [{ FASTPACA_ADVERTISE: 'http://a:1' }, /host:port/],
    [{ FASTPACA_ADVERTISE: 'a:99999' }, /host:port/],
    [{ FASTPACA_CLUSTER_SIZE: '3' }, /seeds/],
    [{ FASTPACA_CLUSTER_SIZE: '1', FASTPACA_CLUSTER_SEED: 'a:1,b:1' }, /cluster of its own/],
    [{ FASTPACA_ALLOWED_HOSTS: 'store.example:4000' }, /without scheme and port/],
    [{ FASTPACA_ALLOWED_HOSTS: 'store.example,*' }, /host names/],
    [{ FASTPACA_AUDIT: 'true' }, /off, stdout, file/],
    [{ FASTPACA_LOG_LEVEL: 'loud' }, /trace/],
    [{ FASTPACA_TOKEN_ESTIMATOR: 'gpt-4o' }, /tiktoken:MODEL/],
    [{ FASTPACA_TOKEN_ESTIMATOR: 'tiktoken:gtp-4o' }, /gpt-4o-….*o200k_base/],
    [{ MIGRATE_ON_BOOT: 'maybe' }, /true or false/],
    [{ FASTPACA_ARCHIVER_ENABLED: 'maybe' }, /true or false/],
    [{ FASTPACA_MAX_BODY_BYTES: '1048575' }, /FASTPACA_MAX_MESSAGE_BYTES/],
    [{ FASTPACA_DISK_HARD_FREE_BYTES: '999999999999' }, /SOFT/],
    [{ FASTPACA_REQUEST_TIMEOUT_MS: '-1' }, /integer from 100/],
    [{ FASTPACA_RATE_LIMIT: 'many' }, /integer from 0/],
    [{ FASTPACA_CORS_ORIGINS: 'https://a.example/' }, /without a path/],
    [{ FASTPACA_CORS_ORIGINS: 'https://A.example' }, /lower case/],
    [{ FASTPACA_CORS_ORIGINS: 'app.example.com' }, /origins/],
    [{ FASTPACA_CORS_ORIGINS: '*,https://a.example' }, /\* alone/],
    [{ FASTPACA_CORS_ORIGINS: 'null' }, /origins/],
    [{ OTEL_EXPORTER_OTLP_ENDPOINT: 'collector:4318' }, /http:/],
    [{ FASTPACA_POSTGRES_URL: 'mysql://x' }, /postgres/],
    [{ FASTPACA_COLD_AFTER_MS: '999' }, /at least 1000/],
    [{ FASTPACA_COLD_AFTER_MS: '1' }, /at least 1000/],
    [{ FASTPACA_ZONE: 'z'.repeat(129) }, /"z{60}…".*128/],
    [{ FASTPACA_JWT_JWKS: 'ftp://issuer.example/keys' }, /https:/],
    [{ FASTPACA_JWT_JWKS: 'https://me@issuer.example/keys' }, /user name/],
    [{ FASTPACA_JWT_AUDIENCE: '["a"]' }, /brackets/],
    [{ FASTPACA_JWT_AUDIENCE: '', FASTPACA_JWT_SECRET: SECRET }, /set but empty/],
    [{ FASTPACA_JWT_USER: '' }, /set but empty/],
    [{ FASTPACA_METRICS_TOKEN: `${SECRET},${SECRET}` }, /a secret of/],
    [{ FASTPACA_API_KEY: 's'.repeat(513) }, /512/],
    [{ FASTPACA_API_KEY: Array(17).fill(SECRET).join() }, /at most 16/],
    [{ FASTPACA_COMPACTION_WEBHOOK: 'https://me@example.com/' }, /user name/],
  ];
  for (const [env, message] of cases) {
    const [variable = ''] = Object.keys(env);
    const error = refused(env);
    assert.equal(error.variable, variable);
    assert.match(error.message, message);
    assert.ok(error.message.startsWith(variable), error.message);
  }
});

test('each number has its range', () => {
  const ranges = {
    FASTPACA_CLUSTER_SIZE: 'from 1 to 1000',
    FASTPACA_MAX_MESSAGE_BYTES: 'from 1024 to 67108864',
    FASTPACA_MAX_BODY_BYTES: 'from 1024 to 268435456',
    FASTPACA_MAX_DRAFT_BYTES: 'from 1024 to 67108864',
    FASTPACA_MAX_DRAFTS: 'from 1 to 256',
    FASTPACA_MAX_DEPTH: 'from 8 to 512',
    FASTPACA_REQUEST_TIMEOUT_MS: 'from 100 to 600000',
    FASTPACA_KEEP_ALIVE_MS: 'from 1000 to 86400000',
    FASTPACA_TAIL_KEEP: 'from 1 to 10000000',
    FASTPACA_NODE_DEAD_AFTER_MS: 'of at least 1000',
    FASTPACA_LOG_KEEP_BYTES: 'of at least 65536',
    FASTPACA_ARCHIVE_GRACE_MS: 'from 0 to 86400000',
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: 'from 10 to 3600000',
    FASTPACA_ARCHIVER_BATCH_SIZE: 'from 1 to 100000',
    FASTPACA_UPSTREAM_TIMEOUT_MS: 'from 100 to 86400000',
    FASTPACA_GATEWAY_CALLS: 'from 1 to 100000',
  };
  for (const [name, range] of Object.entries(ranges)) assert.equal(refused({ [name]: '-1' }).message, `${name} is "-1"; allowed: an integer ${range}.`);
  assert.equal(loadConfig({ PORT: '65535' }).port, 65_535);
  assert.equal(refused({ PORT: '65536' }).variable, 'PORT');
});

test('the grace is a minute, or the time until a conversation is cold if that is less', () => {
  const on = { FASTPACA_ARCHIVER_ENABLED: 'true', DATABASE_URL: 'postgres://db/fastpaca' };
  const grace = (cold: string, given = '') => loadConfig({ ...on, FASTPACA_COLD_AFTER_MS: cold, FASTPACA_ARCHIVE_GRACE_MS: given }).archiver?.graceMs;
  assert.deepEqual([grace('0'), grace('5000'), grace('90000'), grace('5000', '0'), grace('5000', '70000')], [60_000, 5000, 60_000, 0, 70_000]);
  const migrates = (word: string) => loadConfig({ ...on, MIGRATE_ON_BOOT: word }).archiver?.migrateOnBoot;
  assert.deepEqual(['TRUE', '1', 'yes', 'on', 'False', '0', 'no', 'off'].map(migrates), [true, true, true, true, false, false, false, false]);
});

test('each setting of JWTs has its field, and needs a way to verify them', () => {
  const given = { ISSUER: 'a, b', AUDIENCE: 'c', CONTEXTS: '{sub}/*', TENANT: '{org}', USER: '{email}', RIGHTS: 'read' };
  const env = Object.entries(given).map(([name, value]) => [`FASTPACA_JWT_${name}`, value] as const);
  assert.deepEqual(loadConfig({ ...Object.fromEntries(env), FASTPACA_JWT_JWKS: 'keys.json' }).jwt, { secrets: [], jwks: 'keys.json', issuers: ['a', 'b', 'a, b'], audiences: ['c'], contexts: '{sub}/*', tenant: '{org}', user: '{email}', rights: 'read' });
  for (const [name, value] of env) assert.equal(refused({ [name]: value }).requiredBy, name);
});

test('a secret that is set but empty is refused, and a bad one is not repeated in the message', () => {
  for (const name of ['KEYS_FILE', 'JWT_JWKS', 'JWT_CONTEXTS', 'JWT_TENANT', 'JWT_RIGHTS']) assert.match(refused({ [`FASTPACA_${name}`]: ' ' }).message, /set but empty/);
  for (const variable of ['FASTPACA_API_KEY', 'FASTPACA_CLUSTER_SECRET', 'FASTPACA_METRICS_TOKEN', 'FASTPACA_JWT_SECRET', 'FASTPACA_COMPACTION_WEBHOOK_SECRET']) {
    const audience = variable === 'FASTPACA_JWT_SECRET' && { FASTPACA_JWT_AUDIENCE: '*' };
    assert.doesNotThrow(() => loadConfig({ [variable]: 's'.repeat(16), ...audience }));
    assert.match(refused({ [variable]: '' }).message, /empty/);
    for (const bad of ['hunter2 hunter2 hunter2', 'hunter2'.padEnd(15, '!'), `${SECRET},hunter2`]) {
      const { message } = refused({ [variable]: bad });
      assert.match(message, /16 to 512 visible ASCII characters/);
      assert.ok(!message.includes('hunter2'));
    }
  }
  assert.match(refused({ FASTPACA_API_KEY: `${SECRET},,${SECRET}` }).message, /16 to 512/);
  assert.deepEqual(loadConfig({ FASTPACA_API_KEY: `${SECRET}, ${SECRET}-2` }).apiKeys, [SECRET, `${SECRET}-2`]);
});

test('the archive needs a database and two connections, and only then are its shared names judged', () => {
  const url = 'postgres://user:hunter2@db:5432/fastpaca';
  const on = { FASTPACA_ARCHIVER_ENABLED: 'true' };
  assert.equal(loadConfig({ DATABASE_URL: 'mysql://elsewhere', DB_POOL_SIZE: '1' }).archiver, null);
  const archiver = loadConfig({ ...on, DATABASE_URL: url }).archiver;
  assert.deepEqual(archiver, { postgresUrl: url, postgresEnv: {}, poolSize: 10, flushIntervalMs: 5000, graceMs: 60_000, batchSize: 5000, migrateOnBoot: true });
  assert.ok(Object.isFrozen(archiver));
  const tuned = { DB_POOL_SIZE: '2', FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '30', FASTPACA_ARCHIVER_BATCH_SIZE: '4', MIGRATE_ON_BOOT: 'false' };
  assert.deepEqual(loadConfig({ ...on, DATABASE_URL: url, ...tuned }).archiver, { ...archiver, poolSize: 2, flushIntervalMs: 30, batchSize: 4, migrateOnBoot: false });
  const socket = { ...on, DATABASE_URL: 'postgres://user:hunter2@/fastpaca?host=/cloudsql/a:b:c', PGSSLROOTCERT: '/ca.crt' };
  assert.deepEqual(loadConfig(socket).archiver?.postgresEnv, { PGSSLROOTCERT: '/ca.crt' });
  assert.match(refused({ ...socket, PGSSLMODE: 'on' }).message, /PGSSLMODE is "on"; allowed: disable, /);
  assert.equal(loadConfig({ ...on, DATABASE_URL: 'mysql://elsewhere', FASTPACA_POSTGRES_URL: url }).archiver?.postgresUrl, url);
  assert.match(refused(on).message, /^DATABASE_URL \(or FASTPACA_POSTGRES_URL\) must be set where FASTPACA_ARCHIVER_ENABLED/);
  assert.match(refused({ ...on, DATABASE_URL: url, DB_POOL_SIZE: '1' }).message, /^DB_POOL_SIZE is "1"; allowed: an integer from 2/);
  for (const bad of ['mysql://user:hunter2@db/x', 'postgres://user:hunter2@db:port/x']) {
    const error = refused({ ...on, DATABASE_URL: bad });
    assert.equal(error.variable, 'DATABASE_URL');
    assert.doesNotMatch(error.message, /hunter2/);
  }
});

test('TLS needs a certificate and its key; an authority or certificates of clients need both', () => {
  const pair = { FASTPACA_TLS_CERT: '/cert.pem', FASTPACA_TLS_KEY: '/key.pem' };
  assert.equal(loadConfig({}).tls, null);
  assert.deepEqual(loadConfig(pair).tls, { cert: '/cert.pem', key: '/key.pem', ca: null, clientAuth: 'none' });
  assert.deepEqual(loadConfig({ ...pair, FASTPACA_TLS_CA: '/ca.pem', FASTPACA_TLS_CLIENT_AUTH: 'require' }).tls, { cert: '/cert.pem', key: '/key.pem', ca: '/ca.pem', clientAuth: 'require' });
  assert.match(refused({ FASTPACA_TLS_CERT: '/cert.pem' }).message, /FASTPACA_TLS_KEY must be set where FASTPACA_TLS_CERT is/);
  assert.match(refused({ FASTPACA_TLS_KEY: '/key.pem' }).message, /FASTPACA_TLS_CERT must be set where FASTPACA_TLS_KEY is/);
  assert.match(refused({ FASTPACA_TLS_CA: '/ca.pem' }).message, /FASTPACA_TLS_CERT must be set/);
  assert.match(refused({ ...pair, FASTPACA_TLS_CLIENT_AUTH: 'require' }).message, /FASTPACA_TLS_CA must be set where FASTPACA_TLS_CLIENT_AUTH is/);
  assert.equal(refused({ ...pair, FASTPACA_TLS_CLIENT_AUTH: 'request' }).variable, 'FASTPACA_TLS_CLIENT_AUTH');
});

test('the upstream needs a URL, and no error repeats its key or query', () => {
  const url = 'https://models.example/v1?key=hunter2';
  const env = { FASTPACA_UPSTREAM_URL: url, FASTPACA_API_KEY: SECRET };
  const limits = { timeoutMs: 600_000, callsMax: 2048, headers: [] };
  assert.equal(loadConfig({ FASTPACA_UPSTREAM_URL: '' }).upstream, null);
  assert.deepEqual(loadConfig(env).upstream, { url, key: null, summaryModel: null, summaryConcurrency: 8, ...limits });
  const all = { ...env, FASTPACA_UPSTREAM_KEY: 'hunter2', FASTPACA_SUMMARY_MODEL: 'org/small:8b', FASTPACA_SUMMARY_CONCURRENCY: '1' };
  assert.deepEqual(loadConfig(all).upstream, { url, key: 'hunter2', summaryModel: 'org/small:8b', summaryConcurrency: 1, ...limits });
  assert.equal(loadConfig({ FASTPACA_UPSTREAM_URL: 'echo' }).upstream?.url, 'echo');
  const bad = {
    FASTPACA_UPSTREAM_URL: ['', 'echo/v1', 'models.example?key=hunter2', 'https://me:hunter2@models.example', 'http://[?key=hunter2', `"${url}"`],
    FASTPACA_UPSTREAM_KEY: ['', 'Bearer hunter2', '"hunter2"'],
    FASTPACA_SUMMARY_MODEL: ['gpt 5', "'gpt-5'"],
    FASTPACA_SUMMARY_CONCURRENCY: ['0', '1025'],
  };
  for (const [name, values] of Object.entries(bad)) {
    for (const value of values) {
      const { variable, message } = refused({ ...all, [name]: value });
      assert.deepEqual([variable, message.includes('hunter2')], [name, false], message);
    }
  }
  for (const name of ['FASTPACA_UPSTREAM_KEY', 'FASTPACA_SUMMARY_MODEL']) assert.equal(refused({ [name]: 'x' }).message, `FASTPACA_UPSTREAM_URL must be set where ${name} is.`);
});

test('further headers for the upstream are names, and none of a credential or of the connection', () => {
  const env = (names: string) => ({ FASTPACA_UPSTREAM_URL: 'https://models.example/v1', FASTPACA_UPSTREAM_HEADERS: names });
  assert.deepEqual(loadConfig(env('X-Team, helicone-user-id,x-team')).upstream?.headers, ['x-team', 'helicone-user-id']);
  const bad: [names: string, message: RegExp][] = [
    ['x-team,Authorization', /names authorization, which can carry a credential/],
    ['x-api-key', /names x-api-key, which can carry a credential/],
    ['cookie', /names cookie, which can carry a credential/],
    ['Host', /names host, which the node sets for its own connection/],
    ['content-length', /names content-length, which the node sets/],
    ['transfer-encoding', /names transfer-encoding, which the node sets/],
    ['x-team,x-key: hunter2', /entry 2 is not the name of a header/],
    ['x-team,', /entry 2 is not the name of a header/],
    ['x-*', /entry 1 is not the name of a header/],
    ['"x-team"', /entry 1 is not the name of a header/],
  ];
  for (const [names, expected] of bad) {
    const { variable, message } = refused(env(names));
    assert.equal(variable, 'FASTPACA_UPSTREAM_HEADERS');
    assert.match(message, expected);
    assert.doesNotMatch(message, /hunter2/);
  }
  assert.equal(refused({ FASTPACA_UPSTREAM_HEADERS: 'x-team' }).message, 'FASTPACA_UPSTREAM_URL must be set where FASTPACA_UPSTREAM_HEADERS is.');
});

test("a node with the upstream's key and no keys of its own starts only on loopback", () => {
  const keyless = { FASTPACA_UPSTREAM_URL: 'https://models.example/v1' };
  const env = { ...keyless, FASTPACA_UPSTREAM_KEY: 'hunter2' };
  for (const host of ['', '0.0.0.0', '::', '192.0.2.1', '127.0.0.1.example', '127.1.1.1.1']) assert.match(refused({ ...env, FASTPACA_OPEN: 'true', FASTPACA_HOST: host }).message, /FASTPACA_API_KEY.*127\.0\.0\.1/);
  const accepted = [{ FASTPACA_API_KEY: SECRET }, { FASTPACA_KEYS_FILE: 'keys.json' }, { FASTPACA_JWT_SECRET: SECRET, FASTPACA_JWT_AUDIENCE: '*' }, ...['127.0.0.2', '::1', 'localhost'].map((host) => ({ FASTPACA_HOST: host }))];
  for (const more of accepted) assert.equal(loadConfig({ ...env, ...more }).upstream?.key, 'hunter2');
  assert.equal(loadConfig(env).host, '127.0.0.1');
});

test('a webhook needs a URL and a key, and neither is repeated in an error', () => {
  const url = 'https://example.com/hook?token=abc';
  assert.equal(loadConfig({}).webhook, null);
  assert.deepEqual(loadConfig({ FASTPACA_COMPACTION_WEBHOOK: url, FASTPACA_COMPACTION_WEBHOOK_SECRET: SECRET }).webhook, { url, secret: SECRET });
  assert.equal(refused({ FASTPACA_COMPACTION_WEBHOOK: url }).variable, 'FASTPACA_COMPACTION_WEBHOOK_SECRET');
  for (const bad of ['ftp://example.com/abc', 'https://abc:def@example.com/', 'http://']) {
    const error = refused({ FASTPACA_COMPACTION_WEBHOOK: bad, FASTPACA_COMPACTION_WEBHOOK_SECRET: SECRET });
    assert.equal(error.variable, 'FASTPACA_COMPACTION_WEBHOOK');
    assert.doesNotMatch(error.message, /abc/);
  }
});

test('no error repeats the password of a URL', () => {
  const cases = {
    OTEL_EXPORTER_OTLP_ENDPOINT: ['https://user:hunter2@collector:4318/?token=hunter2', 'http://user:hunter2@collector:port', 'user:hunter2@collector'],
    FASTPACA_CORS_ORIGINS: ['https://user:hunter2@app.example', 'https://app.example,https://user:hunter2@app.example/'],
    FASTPACA_CLUSTER_SEED: ['a:1,user:hunter2@b:1'],
    FASTPACA_ADVERTISE: ['http://user:hunter2@b:1'],
    FASTPACA_ALLOWED_HOSTS: ['https://user:hunter2@b'],
  };
  for (const [variable, values] of Object.entries(cases)) {
    for (const value of values) {
      const error = refused({ [variable]: value });
      assert.equal(error.variable, variable);
      assert.doesNotMatch(error.message, /hunter2/);
    }
  }
});

test('an unknown variable stops the start and names the closest one', () => {
  assert.match(refused({ FASTPACA_NODENAME: 'x' }).message, /FASTPACA_NODE_NAME/);
  assert.match(refused({ FASTPACA_CLUSTER_SEEDS: 'a:1' }).message, /FASTPACA_CLUSTER_SEED\?/);
  assert.doesNotThrow(() => loadConfig({ PATH: '/bin', HOME: '/root' }));
});

test('variables that Kubernetes makes for a Service of that name are not taken for options', () => {
  assert.doesNotThrow(() =>
    loadConfig({
      FASTPACA_SERVICE_HOST: '10.0.0.1',
      FASTPACA_SERVICE_PORT: '4000',
      FASTPACA_SERVICE_PORT_HTTP: '4000',
      FASTPACA_PORT: 'tcp://10.0.0.1:4000',
      FASTPACA_PORT_4000_TCP: 'tcp://10.0.0.1:4000',
      FASTPACA_PORT_4000_TCP_ADDR: '10.0.0.1',
      FASTPACA_PEERS_SERVICE_HOST: '10.0.0.2',
      FASTPACA_PEERS_PORT: 'tcp://10.0.0.2:4000',
    }),
  );
  assert.match(refused({ FASTPACA_PORT: '4001' }).message, /not a known variable/);
});

test('fastpaca.example.env lists every option with its meaning and default, and loads', () => {
  const text = readFileSync(EXAMPLE, 'utf8');
  const lines = text.split('\n');
  const listed: string[] = [];
  for (const [at, line] of lines.entries()) {
    const match = /^(#?)([A-Z_]+)=(.*)$/.exec(line);
    if (match === null) continue;
    const [, comment, name = '', value = ''] = match;
    const variable = Object.entries<Variable>(VARIABLES).find(([known]) => known === name)?.[1];
    assert.ok(variable !== undefined, `${name} is listed but not known`);
    assert.equal(lines[at - 1], `# ${variable.meaning}`, name);
    assert.equal(value, variable.defaultText, name);
    assert.equal(comment === '#', variable.defaultText === '', name);
    listed.push(name);
  }
  assert.deepEqual(listed, Object.keys(VARIABLES));
  const uncommented = Object.fromEntries(lines.filter((line) => /^[A-Z]/.test(line)).map((line) => line.split('=', 2)));
  assert.deepEqual(loadConfig(uncommented), loadConfig({}));
});
