/** Atomic addition of an entry to FASTPACA_KEYS_FILE, which running nodes read at any moment. */
import { existsSync } from 'node:fs';
import { open, readFile, realpath, rename, rm, stat, type FileHandle } from 'node:fs/promises';
import { CliError, ExitCode } from './errors.ts';
import { isObject, parseOr } from '../../src/base/json.ts';

const OWNER_ONLY = 0o600;

/** Creates the file if there is none. Throws CliError, and then leaves the file as it was. */
export async function addToKeysFile(given: string, entry: object): Promise<void> {
  try {
    // A link stays one.
    await replace(existsSync(given) ? await realpath(given) : given, entry);
  } catch (error) {
    const { code, message, path } = error as NodeJS.ErrnoException;
    const reason =
      code === 'EEXIST' ? `another command is changing it; if none is, remove ${path}` : message;
    throw new CliError(ExitCode.refused, `cannot add the key to ${given}: ${reason}`);
  }
}

/** The new file is also the lock, so that two commands do not lose each other's key. */
async function replace(path: string, entry: object): Promise<void> {
  const lock = `${path}.lock`;
  const file = await open(lock, 'wx', OWNER_ONLY);
  try {
    const entries = existsSync(path) ? await takeOver(path, file) : [];
    const lines = [...entries, entry].map((each) => `  ${JSON.stringify(each)}`);
    await file.writeFile(`[\n${lines.join(',\n')}\n]\n`);
    await file.sync();
    await file.close();
    await rename(lock, path);
  } catch (error) {
    await file.close();
    await rm(lock, { force: true });
    throw error;
  }
}

/** Returns the entries at `path`, and gives `file` its owner and mode: the node must read it. */
async function takeOver(path: string, file: FileHandle): Promise<readonly unknown[]> {
  const old = await stat(path);
  if (!old.isFile()) throw new Error('it is no file');
  const entries = entriesOf((await readFile(path, 'utf8')).trim() || '[]');
  await file.chown(old.uid, old.gid);
  await file.chmod(old.mode & 0o7777);
  return entries;
}

function entriesOf(text: string): readonly unknown[] {
  // The message of JSON.parse would quote the file, which may be another one with secrets.
  const json = parseOr(text, null);
  if (Array.isArray(json) && json.every((one) => isObject(one) && 'key_sha256' in one)) return json;
  throw new Error('it is not a JSON list of keys; docs/security.md shows one');
}
