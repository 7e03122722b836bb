#!/usr/bin/env node
/** Starts the compiled package. In a checkout it runs the sources instead, on the Node that the server needs. */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import module from 'node:module';
import { fileURLToPath } from 'node:url';

const NODE_MIN = 26;
/** Short, so that a local cluster takes this signal and one to its process group for the same. */
const PARENT_CHECK_MS = 100;
const pathTo = (path) => fileURLToPath(new URL(path, import.meta.url));
/** Installed by `npm ci`, or for a service as in docs/install.md. */
const installed = ['../node_modules/node/bin/node', '../bin/node'].map(pathTo).find(existsSync);

// npm passes a signal only to its shell, which dies of it and leaves this process behind.
if (/^['"]?fastpaca['"]?( [^&]*)?$/.test(process.env.npm_lifecycle_script ?? '')) {
  const shell = process.ppid;
  const watch = setInterval(() => {
    if (process.ppid === shell) return;
    clearInterval(watch);
    process.kill(process.pid, 'SIGTERM');
  }, PARENT_CHECK_MS).unref();
}

// Halves the time to start. Node 20 has none.
module.enableCompileCache?.();
// Node runs no TypeScript below node_modules, where bun puts the sources of a git URL.
if (!existsSync(pathTo('src/main.ts')) || import.meta.url.includes('/node_modules/')) {
  // Of the packages @fastpaca/cli and fastpaca.
  const compiled = ['./dist/cli/src/main.js', '../dist/fastpaca.js'].find((path) => existsSync(pathTo(path)));
  const [major, minor] = process.versions.node.split('.').map(Number);
  if (major < 20 || (major === 20 && minor < 19)) {
    process.stderr.write(`fastpaca: needs Node 20.19 or newer, and this is ${process.versions.node}.\n`);
    process.exitCode = 1;
  } else if (compiled === undefined) {
    process.stderr.write('fastpaca: this package was not built, because its install script did not run. Run "npm ci && npm pack" in a clone of its repository, and install that file.\n');
    process.exitCode = 1;
  } else {
    await import(compiled);
  }
} else if (Number.parseInt(process.versions.node) >= NODE_MIN) {
  await import('./src/main.ts');
} else if (installed !== undefined) {
  const child = spawn(installed, [pathTo('fastpaca.js'), ...process.argv.slice(2)], { stdio: 'inherit' });
  // A node must not outlive this process.
  if (process.argv.includes('start')) for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => child.kill(signal));
  child.on('exit', (code) => (process.exitCode = code ?? 1));
} else {
  process.stderr.write(`fastpaca: needs Node ${NODE_MIN} or newer, and this is ${process.versions.node}. Run npm ci in the checkout: it installs the right one.\n`);
  process.exitCode = 1;
}
