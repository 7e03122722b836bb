/**
 * `npm run build:binary -- [--arch x64|arm64]`: writes build/fastpaca-linux-ARCH, a single
 * executable of Node with the bundle and LevelDB's addon as its assets.
 */
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { join, relative } from 'node:path';
import { parseArgs } from 'node:util';
import { build } from 'rolldown';
import { messageOf } from '../../src/base/errors.ts';
import { bundle, ROOT } from './bundle.ts';
import { librariesOf, licensesOf, sbomOf, type Library } from './libraries.ts';

const BUILD = join(ROOT, 'build');
const LEVEL = join(ROOT, 'node_modules/classic-level');
const ADDONS = new Map([
  ['x64', 'prebuilds/linux-x64/classic-level.node'],
  ['arm64', 'prebuilds/linux-arm64/classic-level.armv8.node'],
]);
const BINDING = "module.exports = require('../../scripts/build/binary-addon.ts').loadAddon();";

try {
  const { values } = parseArgs({ options: { arch: { type: 'string', default: process.arch } } });
  const path = await buildBinary(values.arch);
  console.log(`${relative('.', path)}: ${Math.round(fs.statSync(path).size / 1e6)} MB`);
} catch (error) {
  console.error(`build:binary: ${messageOf(error)}`);
  process.exitCode = 1;
}

async function buildBinary(arch: string): Promise<string> {
  const addon = ADDONS.get(arch);
  if (addon === undefined) throw new Error(`--arch is "${arch}"; allowed: x64, arm64`);
  fs.mkdirSync(BUILD, { recursive: true });
  const cwd = fs.mkdtempSync(join(BUILD, '.binary-'));
  try {
    const node = fetchNode(arch, cwd);
    await writeAssets(join(cwd, 'assets'), join(LEVEL, addon), node);
    const names = fs.readdirSync(join(cwd, 'assets'));
    const config = {
      main: 'assets/loader.cjs',
      executable: join(node, 'bin/node'),
      output: 'fastpaca',
      disableExperimentalSEAWarning: true,
      // The notice that node:ffi is experimental would break a log of JSON lines.
      execArgv: ['--disable-warning=ExperimentalWarning'],
      assets: Object.fromEntries(names.map((name) => [name, `assets/${name}`])),
    };
    fs.writeFileSync(join(cwd, 'sea.json'), JSON.stringify(config));
    execFileSync(process.execPath, ['--build-sea', 'sea.json'], { cwd, stdio: 'pipe' });
    const path = join(BUILD, `fastpaca-linux-${arch}`);
    fs.chmodSync(join(cwd, config.output), 0o755);
    fs.renameSync(join(cwd, config.output), path);
    return path;
  } finally {
    fs.rmSync(cwd, { recursive: true });
  }
}

/** Returns the folder of Node. Only the version that packs the assets can read them. */
function fetchNode(arch: string, cwd: string): string {
  const name = `node-linux-${arch}`;
  const version = process.versions.node;
  const options = ['--prefer-offline', '--loglevel=error', '--pack-destination', cwd];
  execFileSync('npm', ['pack', `${name}@${version}`, ...options], { cwd, stdio: 'pipe' });
  const members = ['package/bin/node', 'package/LICENSE'];
  execFileSync('tar', ['-xzf', `${name}-${version}.tgz`, ...members], { cwd });
  return join(cwd, 'package');
}

async function writeAssets(dir: string, addon: string, node: string): Promise<void> {
  const replaced = { 'node_modules/classic-level/binding.js': BINDING };
  const files = await bundle(dir, { replaced });
  await build({
    cwd: ROOT,
    input: 'scripts/build/binary-loader.ts',
    platform: 'node',
    output: { file: join(dir, 'loader.cjs'), format: 'cjs' },
  });
  // The loader can only require(), which refuses a module with top-level await.
  fs.writeFileSync(join(dir, 'import.js'), 'export const load = (url) => import(url);');
  fs.copyFileSync(addon, join(dir, 'classic-level.node'));
  const libraries = [
    ...nativeLibraries(node),
    ...librariesOf([...files, join(ROOT, 'node_modules/napi-macros')]),
  ];
  fs.writeFileSync(join(dir, 'LICENSES.txt'), licensesOf(libraries));
  fs.writeFileSync(join(dir, 'sbom.cdx.json'), sbomOf(libraries));
}

/** Node, and the C++ libraries in LevelDB's addon. */
function nativeLibraries(node: string): Library[] {
  const read = (...path: string[]): string => fs.readFileSync(join(...path), 'utf8');
  const header = read(LEVEL, 'deps/snappy/linux/snappy-stubs-public.h');
  const snappy = header.match(/(?<=#define SNAPPY_(?:MAJOR|MINOR|PATCHLEVEL) )\d+/g)?.join('.');
  if (snappy === undefined) throw new Error("Snappy's header names no version");
  return [
    {
      name: 'node',
      version: process.versions.node,
      license: 'MIT',
      purl: `pkg:generic/node@${process.versions.node}`,
      text: read(node, 'LICENSE'),
    },
    {
      name: 'leveldb',
      version: '1.20',
      license: 'BSD-3-Clause',
      purl: 'pkg:github/google/leveldb@v1.20',
      text: read(LEVEL, 'deps/leveldb/leveldb-1.20/LICENSE'),
    },
    {
      name: 'snappy',
      version: snappy,
      license: 'BSD-3-Clause',
      purl: `pkg:github/google/snappy@${snappy}`,
      text: read(LEVEL, 'deps/snappy/snappy/COPYING'),
    },
  ];
}
