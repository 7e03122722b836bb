/**
 * Loads LevelDB's addon from the assets of the binary. The dynamic linker needs a path, so it gets
 * that of a file in memory: no folder has to be writable or executable.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { getRawAsset } from 'node:sea';
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads';

const NAME = 'classic-level.node';
const MFD_CLOEXEC = 1;

export function loadAddon(): unknown {
  // Worker threads share the library of the main thread, which the linker knows by its path.
  const loaded = getEnvironmentData(NAME);
  if (typeof loaded === 'string') return open(loaded);
  const failures: string[] = [];
  for (const load of [fromMemory, fromFolder]) {
    try {
      return load(new Uint8Array(getRawAsset(NAME)));
    } catch (error) {
      failures.push(String(error));
    }
  }
  throw new Error(
    'cannot load LevelDB: mount /proc, or set TMPDIR to a writable folder without noexec ' +
      `(${failures.join('; ')})`,
  );
}

function fromMemory(bytes: Uint8Array): unknown {
  const { functions } = process.getBuiltinModule('node:ffi').dlopen(null, {
    memfd_create: { arguments: ['string', 'uint32'], return: 'int32' },
  });
  // Stays open, so that its path never names another file.
  const descriptor = functions.memfd_create(NAME, MFD_CLOEXEC);
  if (descriptor < 0) throw new Error('memfd_create failed');
  writeFileSync(descriptor, bytes);
  return open(`/proc/self/fd/${descriptor}`);
}

/** The folder is new, has a random name, and admits only this user. */
function fromFolder(bytes: Uint8Array): unknown {
  const folder = mkdtempSync(join(tmpdir(), 'fastpaca-'));
  try {
    writeFileSync(join(folder, NAME), bytes, { flag: 'wx', mode: 0o500 });
    return open(join(folder, NAME));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function open(path: string): unknown {
  const addon = { exports: {} };
  process.dlopen(addon, path);
  setEnvironmentData(NAME, path);
  return addon.exports;
}
