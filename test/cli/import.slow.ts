/** `fastpaca import` beside the released version, and with files that exceed its memory. */
import assert from 'node:assert/strict';
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { after, test } from 'node:test';
import { createClient } from '../../sdk/src/index.ts';
import { ClusterProcesses } from '../support/processes.ts';
import { execute, ROOT } from '../support/programs.ts';
import { checkOutRelease, skip } from '../support/released.ts';
import { fileText, TIME } from './import-samples.ts';
import { SHAPES } from './shapes.ts';

const cwd = mkdtempSync(join(tmpdir(), 'fastpaca-import-'));
after(() => rmSync(cwd, { recursive: true }));

test(
  'an import of the released version continues on a released node, with times in metadata',
  { skip },
  async (t) => {
    const released = checkOutRelease(['src', 'raft', 'archiver', 'console', 'sdk', 'cli']);
    const cluster = await ClusterProcesses.create(1);
    t.after(() => cluster.stop());
    cluster.node(0).start({}, join(released, 'src/main.ts'));
    await cluster.ready();
    const env = { FASTPACA_URL: cluster.node(0).url };
    const messages = ['User', 'Assistant', 'User'].map((role, i) => ({
      role,
      content: `text ${i}`,
      created_at: TIME,
    }));
    const items = [
      { type: 'reasoning', id: 'rs_1', summary: [] },
      { type: 'function_call', id: 'fc_1', call_id: 'c', name: 'f' },
    ];
    const all = [
      { id: 17, messages },
      { id: 'prompted', system: 'Be brief.', messages },
      { id: 'items', messages: [...items, ...messages] },
      ...SHAPES.map((shape) => ({ id: shape.name, messages: shape.messages })),
    ];
    writeFileSync(
      join(cwd, 'chats'),
      fileText(all.map((each) => ({ ...each, messages: each.messages.slice(0, 2) }))),
    );
    const begun = await execute(
      relative(ROOT, join(released, 'cli/fastpaca.js')),
      ['import', 'chats'],
      { cwd, env },
    );
    assert.equal(begun.code, 0, begun.err);

    writeFileSync(join(cwd, 'chats'), fileText(all));
    const { code, out, err } = await execute('cli/fastpaca.js', ['import', 'chats', '--json'], {
      cwd,
      env,
    });
    assert.equal(code, 0, err);
    assert.equal(JSON.parse(out).messages, all.flatMap((each) => each.messages.slice(2)).length);
    for (const note of [/metadata\.inserted_at/, /left out the system prompt/, /after the file/]) {
      assert.match(err, note);
    }
    const last = await createClient({ baseUrl: env.FASTPACA_URL }).context('chats').get(3);
    assert.equal(last.metadata['inserted_at'], TIME);
  },
);

test('1 GB of interleaved rows in one JSON value is read with a heap of 128 MB', async () => {
  const file = join(cwd, 'rows.json');
  const content = 'word '.repeat(400);
  for (let turn = 0; turn < 100; turn++) {
    const rows = Array.from({ length: 5000 }, (_, chatId) =>
      JSON.stringify({ id: turn, chatId, role: 'user', content }),
    );
    appendFileSync(file, `${turn === 0 ? '{"messages":[' : ','}${rows.join()}`);
  }
  appendFileSync(file, ']}');
  const env = { NODE_OPTIONS: '--max-old-space-size=128' };
  const { code, out, err } = await execute('cli/fastpaca.js', ['import', '--dry-run', file], {
    cwd,
    env,
  });
  assert.equal(code, 0, err);
  assert.match(out.slice(-200), /Would import 5,000 conversations with 500,000 messages/);
});
