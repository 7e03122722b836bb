/** The example chat for a thousand turns. */
process.env['TURNS'] ??= '1040';
await import('./browser.long.ts');
