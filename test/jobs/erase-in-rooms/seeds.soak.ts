/** Erasures in rooms, with more seeds. */
process.env['TEST_ROUNDS'] ??= '5';
await import('../erase-in-rooms.long.ts');
