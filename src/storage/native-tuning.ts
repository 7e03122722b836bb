/**
 * Settings of LevelDB and the C allocator that have no option in Node, made through `node:ffi` on
 * Linux. Where one is not possible, the node works without it, with more memory or more CPU.
 */
import type { DynamicLibrary } from 'node:ffi';
import { createRequire } from 'node:module';
import 'level';

/** `leveldb::EnvPosixTestHelper::SetReadOnlyMMapLimit(int)` */
const SET_MMAP_LIMIT = '_ZN7leveldb18EnvPosixTestHelper20SetReadOnlyMMapLimitEi';
/** `bool leveldb::Version::UpdateStats(const GetStats&)`: true if a read triggers a compaction. */
const UPDATE_STATS = '_ZN7leveldb7Version11UpdateStatsERKNS0_8GetStatsE';
/** x86-64: `xor eax, eax; ret` */
const RETURN_FALSE = Buffer.of(0x31, 0xc0, 0xc3);
const PAGE_BYTES = 4096n;
const Protection = { read: 1, write: 2, execute: 4 } as const;
const TAKES_INTEGER = { arguments: ['uint64'], return: 'void' } as const;
const TRIM_MS = 5000;
/** A busier event loop would need the freed pages again at once. */
const IDLE_UTILIZATION_MAX = 0.2;

type Ffi = typeof import('node:ffi');

/** Call it once, before the process opens a database: LevelDB aborts otherwise. */
export function tuneNativeCode(): void {
  if (process.platform !== 'linux') return;
  attempt(disableTableMaps);
  if (process.arch === 'x64') attempt(disableSeekCompactions);
  attempt(trimWhileIdle);
}

/** LevelDB would map up to 1,000 tables, and scans would make all of them resident. */
function disableTableMaps(ffi: Ffi): void {
  openLevelDb(ffi).getFunction(SET_MMAP_LIMIT, TAKES_INTEGER)(0n);
}

/**
 * LevelDB compacts a table after a few hundred reads have passed it on their way to an older one,
 * although its Bloom filter makes that cheap. Reads of old conversations would rewrite the whole
 * database after each flush. Forks of LevelDB have an option against it. Here the function that
 * counts those reads is replaced in memory. Compactions by size and by range remain.
 */
function disableSeekCompactions(ffi: Ffi): void {
  const start = openLevelDb(ffi).getSymbol(UPDATE_STATS);
  const mprotect = ffi.dlopen(null).lib.getFunction('mprotect', {
    arguments: ['uint64', 'uint64', 'int32'],
    return: 'int32',
  });
  const offset = start % PAGE_BYTES;
  const protect = (flags: number): boolean =>
    mprotect(start - offset, offset + BigInt(RETURN_FALSE.length), flags) === 0;
  // The page stays executable throughout, so a refusal by the system leaves working code.
  if (!protect(Protection.read | Protection.write | Protection.execute)) return;
  ffi.exportBuffer(RETURN_FALSE, start, RETURN_FALSE.length);
  protect(Protection.read | Protection.execute);
}

/** glibc keeps the pages of freed buffers and memtables. */
function trimWhileIdle(ffi: Ffi): void {
  const trim = ffi.dlopen(null).lib.getFunction('malloc_trim', TAKES_INTEGER);
  let last = performance.eventLoopUtilization();
  setInterval(() => {
    if (performance.eventLoopUtilization(last).utilization < IDLE_UTILIZATION_MAX) trim(0n);
    last = performance.eventLoopUtilization();
  }, TRIM_MS).unref();
}

function openLevelDb(ffi: Ffi): DynamicLibrary {
  const { cache } = createRequire(import.meta.url);
  const key = Object.keys(cache).find((path) => /classic[-_]level[^/]*\.node$/.test(path));
  // In the binary, the file has another name than its key.
  return ffi.dlopen(cache[key ?? '']?.filename ?? null).lib;
}

function attempt(setting: (ffi: Ffi) => void): void {
  const { emitWarning } = process;
  // The module's notice that it is experimental would break a log of JSON lines.
  process.emitWarning = () => undefined;
  try {
    setting(process.getBuiltinModule('node:ffi'));
  } catch {
    // The module or a symbol is missing, as malloc_trim is in musl.
  } finally {
    process.emitWarning = emitWarning;
  }
}
