/** Edits of archived conversations, with more rounds. */
process.env['TEST_ROUNDS'] ??= '5';
await import('./edits.long.ts');
