/** The tests of sim.long.ts over 2,000 seeds. */
process.env['SIM_SEEDS'] ??= '2000';
await import('./sim.long.ts');
