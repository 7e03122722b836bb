/**
 * Bounds the resident memory that LevelDB and the C allocator keep outside V8, on Linux.
 * Neither has an option for it in Node, so both are called through `node:ffi`. Where a function
 * is missing, as in musl, the node works as before and shows more resident memory.
 */
import { createRequire } from 'node:module';
import 'level';

/** `leveldb::EnvPosixTestHelper::SetReadOnlyMMapLimit(int)` */
const SET_MMAP_LIMIT = '_ZN7leveldb18EnvPosixTestHelper20SetReadOnlyMMapLimitEi';
const TRIM_MS = 5000;
/** A busier event loop would need the freed pages again at once. */
const IDLE_UTILIZATION_MAX = 0.2;

/** Call it once, before the process opens a database: LevelDB aborts otherwise. */
export function boundNativeMemory(): void {
  if (process.platform !== 'linux') return;
  // LevelDB would map up to 1,000 tables, and scans would make all of them resident.
  // Without maps it reads through its bounded block cache.
  const { cache } = createRequire(import.meta.url);
  const key = Object.keys(cache).find((path) => /classic[-_]level[^/]*\.node$/.test(path));
  // In the binary, the file has another name than its key.
  const addon = cache[key ?? '']?.filename;
  if (addon !== undefined) findFunction(addon, SET_MMAP_LIMIT)?.(0n);
  // glibc keeps the pages of freed buffers and memtables.
  const trim = findFunction(null, 'malloc_trim');
  if (trim === null) return;
  let last = performance.eventLoopUtilization();
  setInterval(() => {
    if (performance.eventLoopUtilization(last).utilization < IDLE_UTILIZATION_MAX) trim(0n);
    last = performance.eventLoopUtilization();
  }, TRIM_MS).unref();
}

/** A function of one integer in a library, or in the process itself. */
function findFunction(library: string | null, name: string): ((value: bigint) => void) | null {
  const { emitWarning } = process;
  // The module's notice that it is experimental would break a log of JSON lines.
  process.emitWarning = () => undefined;
  try {
    const { dlopen } = process.getBuiltinModule('node:ffi');
    return (
      dlopen(library, { [name]: { arguments: ['uint64'], return: 'void' } }).functions[name] ?? null
    );
  } catch {
    return null;
  } finally {
    process.emitWarning = emitWarning;
  }
}
