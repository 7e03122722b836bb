/** The erasure of a person, with more seeds. */
process.env['TEST_ROUNDS'] ??= '3';
await import('../erase-person.long.ts');
