/** `npm run cluster`, for programs that start it without npm, so that it gets their signals. */
await import('../src/admin/local-cluster.ts');
