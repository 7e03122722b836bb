/** The tests of large files, with 1 GB. */
process.env['FILE_MB'] ??= '1000';
await import('./large-files.long.ts');
