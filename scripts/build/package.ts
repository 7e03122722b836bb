/** `npm run build`: writes dist/, the content of the package `fastpaca`. */
import { execFileSync } from 'node:child_process';
import { copyFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import manifest from '../../package.json' with { type: 'json' };
import { bundle, ROOT } from './bundle.ts';
import { licensesOf } from './licenses.ts';

const DIST = join(ROOT, 'dist');

rmSync(DIST, { recursive: true, force: true });
try {
  const files = await bundle(DIST, { external: Object.keys(manifest.dependencies) });
  writeFileSync(join(DIST, 'THIRD-PARTY-LICENSES.txt'), licensesOf(files));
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
