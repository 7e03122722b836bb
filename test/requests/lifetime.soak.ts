/** The lifetime of recorded requests, with more programs. */
process.env['TEST_ROUNDS'] ??= '4';
await import('./lifetime.long.ts');
