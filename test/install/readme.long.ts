/** The code of the README, run as printed against a real node, with echo and with a real llama-server. test/docs runs its `console` blocks. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test, type TestContext } from 'node:test';
import { promisify } from 'node:util';
import { serveModel, SMOLLM, TEXT } from '../providers/own-models/llama-server.ts';
import { post, type Json } from '../providers/own-models/server-formats.ts';
import { newDirectory } from '../storage/stores.ts';
import { freePort } from '../support/ports.ts';
import { openDatabase } from '../support/postgres/postgres.ts';
import { call, until } from '../support/processes.ts';
import { endOnStop, ROOT } from '../support/programs.ts';
import { tool } from '../support/tools.ts';

const PATH = process.env['PATH'];

/** Runs the command in the checkout, with a port and data of its own. */
async function startNode(t: TestContext, command: string, home = newDirectory()) {
  const env = {
    PATH,
    HOME: home,
    PORT: String(await freePort()),
    FASTPACA_HOST: '127.0.0.1',
    FASTPACA_RAFT_DATA_DIR: join(home, 'data'),
    // npx must find the command in the checkout, not in a registry.
    npm_config_offline: 'true',
    npm_config_update_notifier: 'false',
  };
  const shell = spawn('bash', ['-c', command], { cwd: ROOT, env, detached: true });
  endOnStop(shell);
  const output = Promise.all([text(shell.stdout), text(shell.stderr)]);
  let isClosed = false;
  shell.on('close', () => (isClosed = true));
  t.after(async () => {
    if (shell.pid !== undefined && !isClosed) process.kill(-shell.pid, 'SIGKILL');
    await output;
  });
  const url = `http://127.0.0.1:${env.PORT}`;
  await until('the node to be ready', async () => {
    if (shell.exitCode !== null) assert.fail((await output).join(''));
    return (await call(`${url}/health/ready`).catch(() => null))?.status === 200;
  });
  const stop = async (): Promise<string> => {
    // Bash has become npx. The server holds the pipes open.
    shell.kill('SIGTERM');
    await until('the node to end', () => isClosed);
    return (await output).join('');
  };
  return { url, stop };
}

const README = readFileSync(join(ROOT, 'README.md'), 'utf8');

/** The code block that starts with these words. */
function block(start: string): string {
  const blocks = [...README.matchAll(/^```\w+\n(.*?)^```/gms)].map(([, code = '']) => code);
  return blocks.find((code) => code.startsWith(start)) ?? assert.fail(`no block "${start}"`);
}

const START = block('npm ci && ').replace('npm ci && ', '').trim();

/** Saves the JavaScript program in a folder that stands in for the clone. */
function saveProgram(url: string) {
  const cwd = newDirectory();
  symlinkSync(join(ROOT, 'node_modules'), join(cwd, 'node_modules'));
  const local = (first: string) => block(first).replaceAll('localhost:4000', new URL(url).host);
  writeFileSync(join(cwd, 'chat.mjs'), local('import OpenAI'));
  const env = { PATH };
  const run = async (script: string) =>
    (await promisify(execFile)('bash', ['-ec', script], { cwd, env })).stdout;
  const python = async (first: string) => {
    const options = { cwd, env: { PYTHONPATH: join(ROOT, 'sdk/python/src') } };
    return (await promisify(execFile)(tool('python', 'python'), ['-c', local(first)], options))
      .stdout;
  };
  return { run, python };
}

/** The inline code that starts with these words. */
function span(start: string): string {
  return new RegExp(`\`(${start}[^\`]*)\``).exec(README)?.[1] ?? assert.fail(`no code "${start}"`);
}

test('the code of the README', async (t) => {
  const home = newDirectory();
  const node = await startNode(t, START, home);
  const { run, python } = saveProgram(node.url);

  await t.test('the second answer is the one that is printed', async () => {
    const output = await run(block('node chat.mjs'));
    assert.ok(output.endsWith(`\n${block('This is echo')}`), output);
  });

  await t.test('the Python client prints the window that is shown', async () => {
    const shown = block('from fastpaca').split('  # ')[1];
    assert.equal(await python('from fastpaca'), shown);
  });

  await t.test('the Python program continues the same chat', async () => {
    assert.match(await python('import os'), /sent 5 messages.\nFirst .* "My dog is called Rex."/);
  });

  await t.test('a program that gets only the changed URL has its chat stored', async () => {
    const change = block('export OPENAI_BASE_URL').replace('http://localhost:4000', node.url);
    const program = `
      import OpenAI from "openai";
      await new OpenAI({ apiKey: "none" }).responses.create({ model: "gpt-5-mini", input: "Hi" });`;
    await run(`${change}node --input-type=module --eval '${program}'`);
    const listing = await call(`${node.url}/v1/contexts?metadata.app=support`);
    assert.equal(JSON.parse(listing.text).contexts.length, 1);
  });

  await t.test('a SIGTERM to npx alone stops the node in order', async () => {
    assert.match(await node.stop(), /"type":"stopped"/);
  });

  await t.test('after the start with Postgres, SQL has the earlier chat', async (t) => {
    const database = await openDatabase();
    const command = block('export DATABASE_URL').replace(/postgres:\S+/, `'${database.url}'`);
    await startNode(t, command, home);
    t.after(() => database.close());
    const query = "SELECT text FROM transcripts WHERE context_id = 'chat-1'";
    const psql = `psql '${database.url.replaceAll('+', '%20')}' -Atc "${query}"`;
    // The view does not exist until the node has created it.
    await until('the chat is archived', async () =>
      (await run(psql).catch(() => '')).includes('My dog is called Rex.'),
    );
  });
});

test('with llama.cpp in place of echo, each call gets the history', async (t) => {
  const model = await serveModel(t, SMOLLM);
  const upstream = span('http://localhost:8080').replace('http://localhost:8080', model);
  const node = await startNode(t, START.replace('--upstream echo', `--upstream ${upstream}`));
  const { run } = saveProgram(node.url);
  const script = block('node chat.mjs');
  assert.equal(await run(script.repeat(3)), `${TEXT}\n`.repeat(6));

  let counts: number[] = [];
  await until('the bill has each call', async () => {
    const { calls } = await post(`${node.url}/v1/contexts/chat-1/costs`);
    counts = calls.map((one: Json) => one.input_tokens);
    return counts.length === 6;
  });
  // The counts are the model server's. Equal questions differ only by the history before them.
  assert.equal(new Set(counts).size, 6, String(counts));
});
