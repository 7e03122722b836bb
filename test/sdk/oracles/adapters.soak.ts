/** The oracles of the client's adapters with three times the conversations. */
process.env['TEST_ROUNDS'] ??= '3';
await import('../sdk.long.ts');
