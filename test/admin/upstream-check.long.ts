/** The start's banner, the log and `doctor` say whether the upstream answers, and what it lists. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { test, type TestContext } from 'node:test';
import { startNode } from '../cli/setup.ts';
import { newDirectory } from '../storage/stores.ts';
import { serveModel } from '../support/model/index.ts';
import { freePort } from '../support/ports.ts';
import { call, until } from '../support/processes.ts';
import { commandOf } from '../support/programs.ts';

/** Runs `fastpaca start` with these options. */
async function start(t: TestContext, options: string[]) {
  const [cwd, port] = [newDirectory(), await freePort()];
  const [command, ...args] = [...commandOf('cli/fastpaca.js'), 'start', `--port=${port}`];
  const env = { FASTPACA_HOST: '127.0.0.1', FASTPACA_BALLAST_BYTES: '0' };
  const child = spawn(command, [...args, ...options], { cwd, env });
  const closed = once(child, 'close');
  t.after(async () => {
    child.kill();
    await closed;
  });
  let text = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (part) => (text += part));
  const shows = async (awaited: RegExp): Promise<string> => {
    await until(String(awaited), () => awaited.test(text) || child.exitCode !== null);
    assert.match(text, awaited);
    return text;
  };
  return { shows };
}

test('the banner says that there is no upstream', async (t) => {
  await (await start(t, ['--pretty'])).shows(/Upstream none: .*--upstream echo/);
});

test('the banner has a row for each upstream', async (t) => {
  const { shows } = await start(t, ['--pretty', '--upstream', 'echo', '--anthropic', 'echo']);
  await shows(/Upstream echo answers.*\n {2}Upstream echo \(Anthropic's API\) answers.*\n\n/);
});

test('the banner names echo and its size, and says where the messages go for their vectors', async (t) => {
  const archive = [
    '--archiver-enabled',
    `--database-url=postgres://127.0.0.1:${await freePort()}/x`,
  ];
  const { shows } = await start(t, [
    '--pretty',
    '--upstream=echo',
    '--embedding-model=m',
    ...archive,
  ]);
  await shows(/Upstream echo answers, and lists 1 model: echo \(4,096 tokens\)/);
  await shows(/Recall {3}by meaning: messages go to m at echo\n/);
});

test('the start does not wait for the upstream, and a long list is shown briefly', async (t) => {
  const waiting: ServerResponse[] = [];
  const { origin, close } = await serveModel(({ out }) => waiting.push(out));
  t.after(close);
  const url = `${origin}/hunter2/v1?key=hunter2`;
  const { shows } = await start(t, ['--pretty', '--upstream', url, '--upstream-key', 'hunter2']);
  assert.doesNotMatch(await shows(/is ready/), /Upstream/);

  const sized = Array.from({ length: 398 }, (_, i) => ({ id: `m${i}`, context_length: 8192 }));
  const data = [{ id: 'red\u001b[31m' }, { id: 'long'.repeat(100) }, ...sized];
  await until('the request for the list', () => waiting.length === 1);
  waiting[0]?.end(JSON.stringify({ data }));
  const text = await shows(/Upstream .*\n/);
  const models = `red?[31m, ${'long'.repeat(15)}…, m0 (8,192 tokens), and 397 more`;
  assert.ok(text.includes(`  Upstream ${origin} answers, and lists 400 models: ${models}\n`), text);
  assert.doesNotMatch(text, /hunter2/);
});

test('the log and doctor report an upstream that is down', async () => {
  const origin = `http://127.0.0.1:${await freePort()}`;
  const { node, cli } = await startNode(undefined, {
    FASTPACA_UPSTREAM_URL: `${origin}/v1?key=hunter2`,
  });
  const warning = /"level":"warn".*"type":"upstream_checked".*ECONNREFUSED/;
  await until('the warning', async () => warning.test(await node.log()));
  const { code, out } = await cli('doctor');
  assert.ok(out.includes(`Upstream ${origin} fails: `), out);
  assert.match(out, /ECONNREFUSED/);
  assert.equal(code, 1);
  assert.doesNotMatch(out + (await node.log()), /hunter2/);
});

test('doctor asks the upstream each time, and fails only if calls would', async (t) => {
  let answer: (out: ServerResponse) => unknown = (out) => out.end('{}');
  const { origin, close } = await serveModel(({ out }) => answer(out));
  t.after(close);
  const { node, cli } = await startNode(undefined, { FASTPACA_UPSTREAM_URL: `${origin}/v1` });
  const cases: [status: number, body: string, says: RegExp, code: number][] = [
    [200, '{"data":[{"id":"a","max_model_len":900}]}', /lists 1 model: a \(900 tokens\)/, 0],
    [200, '{"data":[]}', /answers, and lists no models/, 0],
    [401, '{}', /answers, and asks for a key/, 0],
    [404, '{}', /answers, and has no list of models/, 0],
    [503, '{}', /fails: .*503/, 1],
    [200, '<html>', /fails: .*without JSON/, 1],
  ];
  for (const [status, body, says, expected] of cases) {
    answer = (out) => out.writeHead(status).end(body);
    const { code, out } = await cli('doctor');
    assert.match(out, says);
    assert.equal(code, expected, out);
  }

  answer = (out) => out.end('{"data":[{"id":"a"}]}');
  assert.deepEqual((await call(`${node.url}/v1/cluster/upstream`)).json, {
    ok: true,
    summary: `${origin} answers, and lists 1 model: a`,
    models: [{ id: 'a', size: null }],
  });
  answer = () => undefined;
  assert.match((await cli('doctor')).out, /fails: it did not list its models within 5 s/);
});
