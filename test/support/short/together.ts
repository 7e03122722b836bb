/** Short test files share processes, because loading the server takes longer than most files do. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { ROOT } from '../programs.ts';

export const filesIn = (folders: string): string[] =>
  globSync(`test/${folders}/**/*.test.ts`, { cwd: ROOT }).toSorted();

/** Mocked timers break the timers that earlier files have left, such as those of idle connections. */
export const runsAlone = (file: string): boolean =>
  readFileSync(join(ROOT, file), 'utf8').includes('mock.timers');

/** Each file is one test, so the file's own tests and hooks belong to it alone. */
export async function runTogether(folders: string): Promise<void> {
  for (const file of filesIn(folders).filter((each) => !runsAlone(each)))
    await test(file, async () => void (await import(join(ROOT, file))));
}
