/** `fastpaca` in a checkout, on the runtimes that it accepts and refuses. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import cli from '../../cli/package.json' with { type: 'json' };
import root from '../../package.json' with { type: 'json' };
import { pretendVersions, ROOT } from '../support/programs.ts';

function runOn(versions: Record<string, string>): [number | null, string, string] {
  const args = ['--import', pretendVersions(versions), join(ROOT, 'cli/fastpaca.js'), '--version'];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  return [status, stdout, stderr];
}

test('an older Node or another runtime gets one sentence, with the version of the manifests', () => {
  assert.equal(cli.engines.node, root.engines.node);
  const needs = `fastpaca: needs Node.js ${root.engines.node.slice('>='.length)} or later`;
  for (const node of ['20.20.2', '24.16.0', '26.9.0']) {
    assert.deepEqual(runOn({ node }), [1, '', `${needs}, and this is ${node}.\n`]);
  }
  assert.deepEqual(runOn({ bun: '1.5.0' }), [1, '', `${needs}, and this is Bun.\n`]);
});

test('the oldest allowed Node and a later major version run it', () => {
  for (const node of ['26.10.0', '27.0.0']) {
    assert.deepEqual(runOn({ node }), [0, `${root.version}\n`, '']);
  }
});
