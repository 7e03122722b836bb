/**
 * Refuses input that would exhaust the memory of the process. V8 and the kernel end such a process
 * at once, so the need is estimated before the input is parsed.
 */
import { readFileSync } from 'node:fs';
import { getHeapStatistics } from 'node:v8';
import { MIB, refusal, type Size } from './records.ts';

/** Heap and resident memory of the program without input. */
const OWN_HEAP = 20 * MIB;
const OWN_RESIDENT = 100 * MIB;
/** Copies of a record's text at a time. V8 takes two bytes a character for text beyond Latin-1. */
const HEAP_COPIES = { ascii: 5, other: 8 };
const BUFFER_COPIES = 3;
/** Of the objects that are made of one value. */
const VALUE_BYTES = 100;
/** V8's limit includes its young generation, which holds nothing for long. */
const YOUNG_SHARE = 0.05;

const LIMITS = { heap: heapLimit(), resident: residentLimit() };

function heapLimit(): number {
  const flags = [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ');
  const given = [...flags.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1];
  return Number(given) * MIB || getHeapStatistics().heap_size_limit * (1 - YOUNG_SHARE);
}

/** Of the cgroup, and what `ulimit -v` and `ulimit -d` leave. */
function residentLimit(): number {
  const cgroup = process.constrainedMemory() || Infinity;
  try {
    const facts = ['limits', 'status'].map((name) => readFileSync(`/proc/self/${name}`)).join('');
    const numberAfter = (name: string, absent: number): number =>
      Number(new RegExp(`${name}\\s+(\\d+)`).exec(facts)?.[1] ?? absent);
    const left = (limit: string, used: string): number =>
      Math.max(0, numberAfter(limit, Infinity) - numberAfter(used, 0) * 1024);
    return Math.min(cgroup, left('Max address space', 'VmSize:'), left('Max data size', 'VmData:'));
  } catch {
    // Only Linux has these files.
    return cgroup;
  }
}

/** Bytes of heap that input may take. */
export function heapRoom(): number {
  return Math.min(LIMITS.heap - OWN_HEAP, LIMITS.resident - OWN_RESIDENT);
}

/** Throws CliError. `subject` has the place. */
export function assertRoom(
  subject: string,
  { heap, buffers = 0 }: { readonly heap: number; readonly buffers?: number },
  remedy: string,
): void {
  // A small input costs no more than the start of the program.
  if (heap < 4 * MIB) return;
  const [inHeap, inAll] = [heap + OWN_HEAP, heap + buffers + OWN_RESIDENT];
  if (inHeap <= LIMITS.heap && inAll <= LIMITS.resident) return;
  const [need, limit, raise] =
    inAll > LIMITS.resident
      ? [inAll, LIMITS.resident, 'raise the memory limit of the process']
      : [inHeap, LIMITS.heap, 'raise --max-old-space-size in NODE_OPTIONS'];
  throw refusal(
    `${subject} needs about ${Math.ceil(need / MIB)} MiB of memory; ` +
      `the limit is ${Math.floor(limit / MIB)} MiB. ${remedy}, or ${raise}.`,
  );
}

/** For a record that is parsed whole. */
export function heapFor({ end, values, isAscii }: Size): number {
  return end * HEAP_COPIES[isAscii ? 'ascii' : 'other'] + values * VALUE_BYTES;
}

/** Throws CliError. */
export function assertFits(subject: string, size: Size): void {
  assertRoom(subject, { heap: heapFor(size), buffers: size.end * BUFFER_COPIES }, 'Split it');
}
