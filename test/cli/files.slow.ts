/** Files of 1 GB are read with bounded memory, and records beyond the limit are refused. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { appendFileSync } from 'node:fs';
import { test } from 'node:test';
import { ROOT } from '../support/programs.ts';
import { refused, save } from './files-fixtures.ts';

const TEXT = 'Where is my café order? '.repeat(39);
const RECORD = JSON.stringify({ id: 1234567, role: 'user', content: TEXT });
const COUNT = `import { openSources } from './cli/src/files/index.ts';
  const [source] = await openSources(process.argv[1]);
  let count = 0;
  for await (const record of source.records()) count += 1;
  const mib = process.resourceUsage().maxRSS >> 10;
  console.log(JSON.stringify({ count, mib, seconds: Math.round(process.uptime()) }));`;
const SHAPES = {
  'JSON lines': ['', `${RECORD}\n`, RECORD],
  'one array': ['[', `${RECORD},`, `${RECORD}]`],
  'one object': ['{"messages":[', `${RECORD},`, `${RECORD}],"id":"last"}`],
  CSV: ['id,role,content\n', `12345678901234567890,user,"${TEXT}"\n`, '1,user,Bye'],
} as const;

for (const [shape, [start, item, end]] of Object.entries(SHAPES)) {
  test(`1 GB as ${shape} takes less than 400 MiB of memory`, (t) => {
    const path = save(start);
    const block = Buffer.from(item.repeat(1000));
    for (let i = 0; i < 1000; i++) appendFileSync(path, block);
    appendFileSync(path, end);
    const out = execFileSync(process.execPath, ['-e', COUNT, path], { cwd: ROOT }).toString();
    t.diagnostic(out.trim());
    const { count, mib } = JSON.parse(out) as { count: number; mib: number };
    assert.equal(count, 1_000_001);
    assert.ok(mib < 400, `${mib} MiB`);
  });
}

test('a record above 256 MiB is refused with its line', async () => {
  for (const start of ['{}\n{"content":"', '[\n"', 'role,content\nuser,"']) {
    const content = Buffer.alloc(260 * 1024 * 1024, 'x');
    content.write(start);
    await refused(content, /line 2: a record is larger than 256 MiB/);
  }
});
