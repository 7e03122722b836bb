/** Searches the files of a running Postgres. */
import { readdir, readFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import type { PostgresServer } from './postgres.ts';

export async function filesWith(
  { dataDir }: PostgresServer,
  content: string | Buffer,
): Promise<string[]> {
  const found: string[] = [];
  for (const file of await readdir(dataDir, { recursive: true, withFileTypes: true })) {
    if (!file.isFile()) continue;
    const path = join(file.parentPath, file.name);
    const bytes = await readFile(path).catch((error) => {
      if (error.code !== 'ENOENT') throw error;
    });
    if (bytes?.includes(content)) found.push(relative(dataDir, path));
  }
  return found;
}
