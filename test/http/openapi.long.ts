/**
 * schemathesis makes requests from the OpenAPI document, and holds a real node's answers to it.
 * SCHEMATHESIS_ARGS replaces the options of the sample; SCHEMATHESIS names another installation.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { GATEWAY_CALLS } from '../access/calls.ts';
import { call, startCluster } from '../support/processes.ts';
import { SEED } from '../support/seed.ts';
import { tool } from '../support/tools.ts';

const KEY = 'a-key-of-24-characters-x';
const SAMPLE = '--phases=examples,fuzzing --max-examples=8';
const CHECKS = [
  'not_a_server_error',
  'status_code_conformance',
  'content_type_conformance',
  'response_headers_conformance',
  'response_schema_conformance',
  'negative_data_rejection',
  // Of openapi_hooks.py.
  'headers_are_documented',
  'required_is_documented',
];
/** They need further nodes, an archive or an upstream, or are streams, which do not end. */
const NEVER_SUCCEED = [
  'adoptArchive',
  'drainNode',
  'getUpstream',
  'removeNode',
  'searchMessages',
  'streamContext',
  'streamDraft',
  ...GATEWAY_CALLS.map(({ name }) => name),
].toSorted();

type Paths = Record<string, Record<string, { operationId: string }>>;

test('schemathesis finds no answer that differs from the document', async (t) => {
  const cluster = await startCluster(1, { FASTPACA_API_KEY: KEY }, t);
  const document = `${cluster.node(0).url}/openapi.json`;
  const answersFile = join(cluster.dir, 'answers.jsonl');
  const args = [
    'run',
    document,
    `--header=Authorization: Bearer ${KEY}`,
    `--checks=${CHECKS.join()}`,
    `--seed=${SEED}`,
    '--generation-database=none',
    '--generation-with-security-parameters=false',
    '--suppress-health-check=all',
    '--max-redirects=0',
    '--request-timeout=120',
    '--exclude-path-regex=/stream$',
    '--no-shrink',
    ...(process.env['SCHEMATHESIS_ARGS'] ?? SAMPLE).split(' '),
  ];
  const env = {
    SCHEMATHESIS_HOOKS: join(import.meta.dirname, 'openapi_hooks.py'),
    PYTHONHASHSEED: '0',
    PYTHONDONTWRITEBYTECODE: '1',
    API_KEY: KEY,
    ANSWERS_FILE: answersFile,
  };
  const program = process.env['SCHEMATHESIS'] ?? tool('schemathesis', 'python');
  const child = spawn(program, args, { cwd: cluster.dir, env, signal: t.signal });
  const [out, errors, [code]] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, 'close'),
  ]);
  assert.ok(code === 0, out + errors);

  const lines = (await readFile(answersFile, 'utf8')).trim().split('\n');
  const answers = lines.map((line) => JSON.parse(line) as [id: string, status: number]);
  const succeeded = new Set(answers.filter(([, status]) => status < 300).map(([id]) => id));
  const paths = Object.values((await call(document)).json['paths'] as Paths);
  const ids = paths.flatMap((calls) => Object.values(calls).map(({ operationId }) => operationId));
  assert.deepEqual(ids.filter((id) => !succeeded.has(id)).toSorted(), NEVER_SUCCEED);
  t.diagnostic(`${answers.length} answers of ${ids.length} calls`);
});
