/** Short test files share processes, because loading the server takes longer than most files do. */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { ROOT } from '../programs.ts';

const mocksTimers = (file: string): boolean =>
  readFileSync(join(ROOT, file), 'utf8').includes('mock.timers');

/** A method that a test mocks twice stays mocked after it, and later files would hang. */
const clocks = (): unknown[] => [Reflect.get(performance, 'now'), Date.now, setTimeout, delay];

/** Each file is one test, so the file's own tests and hooks belong to it alone. */
export async function runTogether(folders: string, { withMockedTimers = false } = {}) {
  const real = clocks();
  for (const file of globSync(`test/${folders}/**/*.test.ts`, { cwd: ROOT }).toSorted()) {
    if (mocksTimers(file) !== withMockedTimers) continue;
    await test(file, async () => void (await import(join(ROOT, file))));
    assert.deepEqual(clocks(), real, `${file} has left a clock mocked`);
  }
}
