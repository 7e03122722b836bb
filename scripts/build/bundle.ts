/**
 * Compiles command line, server and console to one flat folder of modules, with or without their
 * libraries. Parts that the source loads on demand stay modules of their own.
 */
import { basename, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, type Plugin } from 'rolldown';
import { consoleFiles, LIBRARIES, UNEXPORTED } from '../../src/http/routes/console-files.ts';
import { priceTableVersion } from '../../src/prices/price-table-version.ts';

export const ROOT = join(import.meta.dirname, '../..');
/** Optional addons, which ws and pg look for. */
const OPTIONAL = ['bufferutil', 'utf-8-validate', 'pg-native'];
const THREAD = /new URL\('(\.\/[\w-]+\.ts)', import\.meta\.url\)/g;

interface Options {
  /** Packages that stay outside, and are loaded from node_modules. */
  readonly external?: readonly string[];
  /** Code in the place of files, by their paths from the root. */
  readonly replaced?: Readonly<Record<string, string>>;
  /** Further programs: their paths from the root, by the names of their modules. */
  readonly entries?: Readonly<Record<string, string>>;
}

/** Writes fastpaca.js and its modules to `dir`. Returns the paths of all files that went in. */
export async function bundle(dir: string, options: Options): Promise<string[]> {
  const { external = [], replaced, entries } = options;
  const isExternal = (id: string): boolean =>
    [...OPTIONAL, ...external].some((name) => id === name || id.startsWith(`${name}/`));
  const replacements = replace({
    'cli/src/installation.ts': "export * from '../../scripts/build/installation.ts';",
    'src/http/routes/console-files.ts': consoleModule(isExternal),
    ...(!isExternal('@pydantic/genai-prices') && {
      'src/prices/price-table-version.ts': `export const priceTableVersion = () => '${priceTableVersion()}';`,
    }),
    ...replaced,
  });
  const { output } = await build({
    cwd: ROOT,
    input: { fastpaca: 'cli/src/main.ts', ...entries },
    platform: 'node',
    external: isExternal,
    transform: { target: 'node26.10' },
    plugins: [replacements, threads()],
    checks: { pluginTimings: false },
    onLog: (level, log, report) => report(level === 'warn' ? 'error' : level, log),
    // Not minified, so that stack traces in the log stay readable.
    output: { dir, format: 'esm', comments: false, keepNames: true },
  });
  return [
    ...output.flatMap((file) => (file.type === 'chunk' ? file.moduleIds : [])),
    ...Object.values(LIBRARIES)
      .filter((name) => !isExternal(name))
      .map((name) => fileURLToPath(import.meta.resolve(name))),
  ];
}

function consoleModule(isExternal: (id: string) => boolean): string {
  const files = [...consoleFiles()].map(([path, read]) => {
    const library = LIBRARIES[path];
    const text =
      library !== undefined && isExternal(library)
        ? `readFileSync(new URL('${UNEXPORTED[path] ?? ''}', import.meta.resolve('${library}')), 'utf8')`
        : JSON.stringify(read());
    return `[${JSON.stringify(path)}, () => ${text}]`;
  });
  return `import { readFileSync } from 'node:fs';
    export const consoleFiles = () => new Map([${files.join()}]);`;
}

function replace(files: Readonly<Record<string, string>>): Plugin {
  const codes = new Map(Object.entries(files).map(([path, code]) => [join(ROOT, path), code]));
  const unused = new Set(codes.keys());
  return {
    name: 'replace',
    load(id) {
      unused.delete(id);
      return codes.get(id);
    },
    generateBundle() {
      if (unused.size > 0) this.error(`no module imports ${[...unused].join(', ')}`);
    },
  };
}

/** Makes an entry of each program of a worker thread. */
function threads(): Plugin {
  return {
    name: 'threads',
    transform: {
      filter: { code: 'new ServiceThread' },
      handler(code, id) {
        return code.replace(THREAD, (_match, path: string) => {
          const fileName = `${basename(dirname(id))}-${basename(path, '.ts')}.js`;
          this.emitFile({ type: 'chunk', id: join(dirname(id), path), fileName });
          return `new URL('./${fileName}', import.meta.url)`;
        });
      },
    },
  };
}
