/** Process entry. Engine flags and the compile cache must be set before other modules load. */
import { enableCompileCache } from 'node:module';
import { fileURLToPath } from 'node:url';
import { setFlagsFromString } from 'node:v8';

// Calls after which V8's fast compiler optimises a function (default: 400). Starting its slow one earlier too takes more CPU
// from a new node than it saves.
setFlagsFromString('--invocation-count-for-maglev=100');
// Saves a third of the start time. A directory that is not writable is no error.
enableCompileCache(fileURLToPath(new URL('../node_modules/.cache/compile', import.meta.url)));

const { main } = await import('./lifecycle.ts');
await main();
