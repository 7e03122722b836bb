/** The test of disk pressure, with five times the size of a volume. */
process.env['TEST_VOLUMES'] ??= '5';
await import('./disk-pressure.long.ts');
