/** Process entry. Engine flags and the compile cache must be set before other modules load. */
import { enableCompileCache } from 'node:module';
import { fileURLToPath } from 'node:url';
import { setFlagsFromString } from 'node:v8';

// The same code decodes rows for a cache and for a moment. V8 would put all of them into the old generation, which needs full collections.
setFlagsFromString('--no-allocation-site-pretenuring');
// V8's collections of an idle heap discard the optimised code: the node would be cold after every quiet minute.
setFlagsFromString('--memory-reducer-gc-count=0');
// V8 may leave a small heap less room than the young generation takes, and then pauses for a full collection every second.
setFlagsFromString('--heap-growing-percent=200');
// Saves a third of the start time. A directory that is not writable is no error.
enableCompileCache(fileURLToPath(new URL('../node_modules/.cache/compile', import.meta.url)));

const { main } = await import('./lifecycle.ts');
await main();
