/**
 * Latency of one tenant's appends and window reads, alone and beside a tenant at full throttle;
 * then the speed of a tenant beside a nearly idle one. Fails if a measured call fails. Linux only.
 */
import { flag, optional, someOf, WARMUP, whole } from '../flags.ts';
import { startProgram } from '../program.ts';
import { besideBusy } from '../tenants/busy.ts';
import { besideIdle } from '../tenants/idle.ts';
import { LOADS } from '../tenants/loads.ts';

const options = startProgram('tenants', {
  beside: someOf(['busy', 'idle'], 'kinds of neighbour'),
  loads: someOf(Object.keys(LOADS), 'loads of the busy tenant'),
  seconds: flag(whole, '20', 'length of each measurement'),
  rounds: flag(whole, '3', 'measurements alone, and as many beside the busy tenant'),
  warmup: WARMUP,
  nodes: flag(whole, '1', 'nodes of the store'),
  share: optional(whole, 'share of the busy tenant'),
});
if (options.beside.includes('busy')) await besideBusy(options);
if (options.beside.includes('idle')) await besideIdle(options.nodes);
