/** Calls on archived messages, with more conversations in the ledger. */
process.env['TEST_ROUNDS'] ??= '3';
await import('./archived.long.ts');
