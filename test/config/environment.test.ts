/** Environment files as people save them, and variables as other loaders deliver them. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { checkCommand } from '../../src/admin/index.ts';
import { loadEnvironment, type Environment } from '../../src/config/environment.ts';
import { loadConfig } from '../../src/config/config.ts';
import { newDirectory } from '../storage/stores.ts';

const NAME = 'FASTPACA_API_KEY';
const KEY = 'abcdefghij0123456789';
const PLAIN = `${NAME}=${KEY}\nPORT=4100\n`;
const dir = newDirectory();
const file = join(dir, 'fastpaca.env');

function load(content: string | Buffer, real: Record<string, string> = {}): Environment {
  writeFileSync(file, content);
  return loadEnvironment({ ...real }, { execArgv: ['--env-file', file], dotenv: false });
}

const UNDERSTOOD = {
  'a byte order mark': `\ufeff${PLAIN}`,
  'UTF-16': Buffer.from(`\ufeff${PLAIN}`, 'utf16le'),
  'big-endian UTF-16 without a mark': Buffer.from(PLAIN, 'utf16le').swap16(),
  'CR LF': PLAIN.replaceAll('\n', '\r\n'),
  CR: PLAIN.replaceAll('\n', '\r'),
  'export, quotes and comments': `; a\n export ${NAME} = "${KEY}" # b\nPORT=4100 # c`,
  'a continued line': PLAIN.replace('j0', 'j\\\n0'),
  'variables of an application': `PEM="a\nb c\n"\nDATABASE_URL=\${DB}#1\nFASTAPI_HOST=x\n${PLAIN}`,
  'an unclosed quote of an application': `A="x\n${PLAIN}B="y"`,
};
for (const [what, content] of Object.entries(UNDERSTOOD)) {
  test(`a file with ${what} gives its settings`, () => {
    const { variables, problems } = load(content);
    assert.deepEqual([variables, problems], [{ [NAME]: KEY, PORT: '4100' }, []]);
  });
}

const REFUSED: readonly (readonly [string | Buffer, RegExp])[] = [
  [`fastpaca_api_key=${KEY}`, /did you mean FASTPACA_API_KEY/],
  [`FASTAPCA-API-KEY=${KEY}`, /did you mean FASTPACA_API_KEY/],
  [`FASTPACA_APIKEY=${KEY}`, /did you mean FASTPACA_API_KEY/],
  ['port=4100', /did you mean PORT/],
  ['PORT=many', /PORT is "many"/],
  [`${NAME}: ${KEY}==`, /write FASTPACA_API_KEY=value/],
  [`$env:${NAME}="${KEY}"`, /write FASTPACA_API_KEY=value/],
  [`${NAME}=“${KEY}”`, /FASTPACA_API_KEY .* quotes/],
  [`${NAME}=${KEY}#1`, /FASTPACA_API_KEY has a #/],
  [`${NAME}="${KEY}`, /lacks its closing quote/],
  [`${NAME}="${KEY}","${KEY}"`, /after its closing quote/],
  [`${NAME}=\${KEY_OF_THE_STORE}`, /not expanded/],
  [KEY, /write NAME=value/],
  [Buffer.from('FASTPACA_RAFT_DATA_DIR=büro', 'latin1'), /as UTF-8/],
  [Buffer.from(PLAIN, 'utf16le'), /as UTF-8/],
];
test('a line that is not understood fails the check by its number, without its secret', async () => {
  for (const [line, cause] of REFUSED) {
    const { code, err } = await checkCommand(
      load(Buffer.concat([Buffer.from('# a\n'), Buffer.from(line)])),
    );
    assert.equal(code, 1, String(line));
    assert.ok(err.startsWith(`fastpaca: ${file}, line 2: `) && !err.includes(KEY), err);
    assert.match(err, cause);
  }
  assert.match(load('#'.repeat(2 ** 20 + 1)).problems.join(), /may have 1048576/);
});

test('of the variables of an application, a node takes those of its libraries', () => {
  const lines = 'NODE_ENV=a\nOTEL_SERVICE_NAME=a\nPGSSLMODE=a\nDATABASE_URL=a\nHOST=a\n';
  const taken = (more: string) => Object.keys(load(`${lines}${more}`).variables).slice(0, 4);
  assert.deepEqual(taken(''), ['NODE_ENV', 'OTEL_SERVICE_NAME', 'PGSSLMODE']);
  assert.deepEqual(taken('FASTPACA_ARCHIVER_ENABLED=true'), [...taken(''), 'DATABASE_URL']);
});

test('a database without the archive gets a warning, unless the archive is turned off', () => {
  const url = 'postgres://user:secret@db/fastpaca';
  assert.match(load('', { DATABASE_URL: url }).warnings.join(), /^DATABASE_URL .*ARCHIVER_ENABLED/);
  assert.match(load(`FASTPACA_POSTGRES_URL=${url}`).warnings.join(), /^FASTPACA_POSTGRES_URL /);
  assert.match(load(`DATABASE_URL=${url}`).warnings.join(), /^DATABASE_URL /);
  for (const choice of ['true', 'false']) {
    const { warnings } = load(`FASTPACA_ARCHIVER_ENABLED=${choice}`, { DATABASE_URL: url });
    assert.deepEqual(warnings, []);
  }
});

test('single quotes keep # and $', () => {
  assert.equal(load(`${NAME}='\${A}#b'`).variables[NAME], '${A}#b');
});

test('real variables and later lines win, with a warning', () => {
  const { variables, warnings } = load(`${PLAIN}PORT=4200`, { [NAME]: 'real' });
  assert.deepEqual(variables, { [NAME]: 'real', PORT: '4200' });
  assert.deepEqual(warnings, [
    `${file}, line 1: ${NAME} is overridden by the environment`,
    `${file}, line 2: PORT is overridden by ${file}, line 3`,
  ]);
});

test('a line that systemd dropped is read from its credential', () => {
  writeFileSync(file, `export ${PLAIN}`);
  const { variables } = loadEnvironment(
    { CREDENTIALS_DIRECTORY: dir },
    { execArgv: [], dotenv: false },
  );
  assert.equal(variables[NAME], KEY);
});

test('misspelt names are refused without a file too, and foreign ones are not', () => {
  for (const name of [`\ufeff${NAME}`, NAME.toLowerCase(), `export ${NAME}`, `${NAME}: ${KEY}`]) {
    assert.throws(
      () => loadConfig({ [name]: KEY }),
      ({ message }: Error) => message.includes(NAME) && !message.includes(KEY),
    );
  }
  assert.throws(() => loadConfig({ '\ufeffPORT': '1' }), /<byte order mark>PORT/);
  assert.equal(
    loadConfig({ port: '1', 'database.url': 'x', fastpaca_version: '1', FASTPACA_URL: 'x' }).port,
    4000,
  );
});

test('quotes, comments and CR that a loader keeps work or are named', () => {
  assert.deepEqual(loadConfig({ [NAME]: `"${KEY}"\r` }).apiKeys, [`"${KEY}"`, KEY]);
  assert.throws(() => loadConfig({ FASTPACA_METRICS_TOKEN: `'${KEY}'` }), /quotes arrived/);
  assert.throws(() => loadConfig({ FASTPACA_RAFT_DATA_DIR: '"/data"' }), /quotes arrived/);
  assert.throws(() => loadConfig({ FASTPACA_RAFT_DATA_DIR: '/data # disk' }), /comment arrived/);
});
