/** The official conformance suite and TypeScript client against /mcp of a real node. */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { test, type TestContext } from 'node:test';
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { call, startCluster } from '../support/processes.ts';
import { execute } from '../support/programs.ts';
import { npmTool } from '../support/tools.ts';

const cluster = await startCluster(1);
const { url } = cluster.node(0);

const SAID = 'My flight to Lisbon leaves on Friday.';
const LONG = 'One more word about the weather. '.repeat(200);
const messages = [SAID, LONG].map((content) => ({ role: 'user', content }));
await call(`${url}/v1/contexts/u%2F1/messages`, 'POST', { messages, create: true });

async function connect(t: TestContext, query: string, mode: 'legacy' | 'auto' = 'auto') {
  const client = new Client({ name: 'test', version: '1' }, { versionNegotiation: { mode } });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${url}/mcp?${query}`)));
  t.after(() => client.close());
  const run = async (name: string, input: Record<string, unknown>) => {
    const { content, isError } = await client.callTool({ name, arguments: input });
    const result = JSON.parse(content[0]?.type === 'text' ? content[0].text : '');
    assert.equal(isError, 'error' in result);
    return result;
  };
  return { client, run };
}

for (const [mode, version] of [
  ['legacy', '2025-11-25'],
  ['auto', '2026-07-28'],
] as const) {
  test(`the client calls both tools in version ${version}`, async (t) => {
    const { client, run } = await connect(t, 'prefix=u/', mode);
    assert.equal(client.getNegotiatedProtocolVersion(), version);
    const { tools } = await client.listTools();
    assert.deepEqual(
      tools.map(({ name, annotations }) => `${name} ${annotations?.readOnlyHint}`),
      ['recall true', 'read true'],
    );
    const [{ context, from_seq }] = (await run('recall', { q: 'Which flight?' })).passages;
    assert.equal((await run('read', { context, from_seq })).passages[0].messages[0].text, SAID);
    await assert.rejects(run('append', {}), /no such tool/);
  });
}

test('budget_tokens of the URL bounds a result, and the model reads on', async (t) => {
  const { run } = await connect(t, 'context=u/1&budget_tokens=300');
  const first = await run('read', { context: 'u/1', from_seq: 2 });
  assert.ok(first.used_tokens <= 300 && first.next.offset > 0);
  const second = await run('read', { context: 'u/1', ...first.next });
  assert.equal(second.passages[0].messages[0].offset, first.next.offset);
});

test('nulls, empty texts and quoted numbers are accepted', async (t) => {
  const { run } = await connect(t, 'prefix=u/');
  const found = await run('recall', { q: 'flight' });
  assert.deepEqual(await run('recall', { q: 'flight', since: null, until: '' }), found);
  assert.deepEqual((await run('recall', { q: 'flight', until: '2020-01-01' })).passages, []);
  const read = await run('read', { context: 'u/1', from_seq: '2', offset: null });
  assert.equal(read.passages[0].from_seq, 2);
});

test('a day gives an overview, without the window of the current conversation', async (t) => {
  const since = '2020-01-01';
  const { passages } = await (await connect(t, 'prefix=u/')).run('recall', { since });
  assert.equal(passages[0].messages[0].text, SAID);
  const { run } = await connect(t, 'prefix=u/&current=u/1');
  assert.deepEqual((await run('recall', { since })).passages, []);
  assert.deepEqual((await run('recall', { q: 'flight' })).passages, []);
  assert.match((await run('recall', { day: 'soon' })).error, /argument day .* Today is \d{4}/);
});

test('wrong arguments give results that tell the model what to do', async (t) => {
  const { run } = await connect(t, 'prefix=u/');
  for (const [name, input, error] of [
    ['recall', {}, /Pass q .* or day/],
    ['recall', { q: { toString: 1 } }, /argument q must be/],
    ['recall', { q: 'a'.repeat(1025) }, /argument q must be/],
    ['recall', { q: 'a', since: 'yesterday' }, /argument since .*2026-01-05/],
    ['read', { from_seq: 1 }, /argument context is missing/],
    ['read', { context: 'u/1', from_seq: 1.5 }, /argument from_seq must be/],
    ['read', { context: 'u/2', from_seq: 1 }, /no such conversation/],
  ] as const) {
    assert.match((await run(name, input)).error, error);
  }
});

test('without a scope the client connects, and each tool says what the URL lacks', async (t) => {
  const { run } = await connect(t, '');
  for (const name of ['recall', 'read']) {
    const { error } = await run(name, { q: 'flight', context: 'u/1', from_seq: 1 });
    assert.match(error, /Tell the user.*prefix=u-17/);
  }
});

test("a scope's context that does not exist yet has no passages", async (t) => {
  const { run } = await connect(t, 'context=new');
  assert.deepEqual((await run('recall', { q: 'flight' })).passages, []);
});

/**
 * The other scenarios need sessions, the suite's own tools (`test_…`), or capabilities that the
 * server does not declare: resources, prompts, logging, completion, tasks, skills, user input.
 */
const SCENARIOS = [
  'server-initialize',
  'server-stateless',
  'ping',
  'tools-list',
  'caching',
  'http-header-validation',
  'dns-rebinding-protection',
];
/** Checks within those scenarios that need the same. */
const NOT_OFFERED = /^Not testable: .* tool 'test_|^(prompts|resources)\/.*Method not found$/;

test('the conformance suite passes for what the server offers', async () => {
  const program = npmTool('@modelcontextprotocol/conformance/dist/index.js');
  const args = ['server', '--url', `${url}/mcp?prefix=u/`, '--suite', 'all', '-o', 'results'];
  const { err } = await execute(program, args, { cwd: cluster.dir, env: {} });
  for (const scenario of SCENARIOS) {
    const [file] = globSync(`${cluster.dir}/results/server-${scenario}-2*/checks.json`);
    assert.ok(file !== undefined, `${scenario} did not run: ${err}`);
    const checks: Record<string, string>[] = JSON.parse(readFileSync(file, 'utf8'));
    const faults = checks.filter(
      ({ status = '', errorMessage = '' }) =>
        /FAILURE|WARNING/.test(status) && !NOT_OFFERED.test(errorMessage),
    );
    assert.deepEqual(faults, [], scenario);
    assert.ok(
      checks.some(({ status }) => status === 'SUCCESS'),
      scenario,
    );
  }
});
