/**
 * First script of every thread of the binary. It serves the assets as modules, as if the executable
 * were a folder. No code is unpacked, and none is loaded from a disk.
 */
import { createRequire, isBuiltin, registerHooks, syncBuiltinESMExports } from 'node:module';
import { getAsset } from 'node:sea';
import { pathToFileURL } from 'node:url';
import type { WorkerOptions } from 'node:worker_threads';

const FOLDER = `${pathToFileURL(process.execPath).href}/dist/`;
const threads = process.getBuiltinModule('node:worker_threads');

/** Hooks belong to one thread, so a worker runs this script before its program. */
class AssetWorker extends threads.Worker {
  constructor(program: URL, options: WorkerOptions) {
    super(getAsset('loader.cjs', 'utf8'), { ...options, eval: true, argv: [program.href] });
  }
}

Object.assign(threads, { Worker: AssetWorker });
syncBuiltinESMExports();
registerHooks({
  resolve(specifier, context, next) {
    if (isBuiltin(specifier) || !context.parentURL?.startsWith(FOLDER)) {
      return next(specifier, context);
    }
    return { url: new URL(specifier, FOLDER).href, format: 'module', shortCircuit: true };
  },
  load(url, context, next) {
    if (!url.startsWith(FOLDER)) return next(url, context);
    const source = getAsset(url.slice(FOLDER.length), 'utf8');
    return { source, format: 'module', shortCircuit: true };
  },
});

if (process.argv[2] === '--licenses') {
  console.log(getAsset('LICENSES.txt', 'utf8'));
} else if (process.argv[2] === '--sbom') {
  console.log(getAsset('sbom.cdx.json', 'utf8'));
} else {
  const { load } = createRequire(`${FOLDER}loader.cjs`)('./import.js') as {
    readonly load: (url: string | undefined) => Promise<unknown>;
  };
  void load(threads.isMainThread ? './fastpaca.js' : process.argv.at(-1));
}
