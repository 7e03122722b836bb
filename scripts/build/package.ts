/** `npm run build`: writes dist/, the content of the package `fastpaca`. */
import { execFileSync } from 'node:child_process';
import { copyFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import manifest from '../../package.json' with { type: 'json' };
import { bundle, ROOT } from './bundle.ts';
import { librariesOf } from './libraries.ts';

const DIST = join(ROOT, 'dist');

rmSync(DIST, { recursive: true, force: true });
try {
  const files = await bundle(DIST, { external: Object.keys(manifest.dependencies) });
  // Scanners would not see a bundled library, and users would not get its fixes.
  const bundled = librariesOf(files).map(({ name }) => name);
  if (bundled.length > 0) throw new Error(`name in "dependencies": ${bundled.join(', ')}`);
  compileClient();
} catch (error) {
  rmSync(DIST, { recursive: true, force: true });
  throw error;
}

/** The same files as in @fastpaca/client. */
function compileClient(): void {
  const tsc = ['node_modules/typescript/bin/tsc', '-p', 'sdk/tsconfig.build.json'];
  const output = ['--outDir', join(DIST, 'client')];
  execFileSync(process.execPath, [...tsc, ...output], { cwd: ROOT, stdio: 'inherit' });
  for (const entry of Object.values(manifest.exports)) {
    if (typeof entry === 'string') continue;
    copyFileSync(join(ROOT, entry.types.default), join(ROOT, entry.types.require));
  }
}
