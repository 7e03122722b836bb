/** The oracles of the large frameworks with three times the conversations and calls. */
process.env['TEST_ROUNDS'] ??= '3';
await import('../large-frameworks.long.ts');
