/** Resident memory of one process, from /proc. */
import { readFileSync } from 'node:fs';

/** MiB; 0 for a process that is gone. `field` is one of proc_pid_status(5). */
export function residentMegabytes(pid: number | undefined, field = 'VmRSS'): number {
  try {
    return Math.round(Number(new RegExp(`^${field}:\\s+(\\d+) kB`, 'm').exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1] ?? 0) / 1024);
  } catch {
    return 0;
  }
}
