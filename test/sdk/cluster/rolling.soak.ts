/** The restarts under 250 writers, 1,000 subscribers and 20,000 appends. */
process.env['ROLLING_CONTEXTS'] ??= '250';
await import('./rolling.long.ts');
