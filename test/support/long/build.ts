/** Builds what the long tests share, at the paths that run.ts gives them. */
import { copyFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { bundle } from '../../../scripts/build/bundle.ts';
import { packTarball } from '../../sdk/package.ts';
import { BUILT } from './commands.ts';

// The tests start hundreds of nodes, and a bundled one starts in half the time.
const folder = dirname(BUILT.TEST_SERVER);
rmSync(folder, { recursive: true, force: true });
await bundle(folder, { external: ['level', 'classic-level'], entries: { server: 'src/main.ts' } });
// Else Node parses each module once more, to learn its kind.
writeFileSync(join(folder, 'package.json'), '{"type":"module"}');
copyFileSync(await packTarball(), BUILT.TEST_CLIENT);
