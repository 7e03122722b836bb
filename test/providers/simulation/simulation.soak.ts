/** Ten times the conversations. */
process.env['TEST_ROUNDS'] ??= '10';
await import('../simulation.long.ts');
