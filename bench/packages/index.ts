/** Loader of the optional packages of this folder. Callers declare the types that they use. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';

export const PYTHON = join(import.meta.dirname, '.venv/bin/python');

export function loadPackage<T>(name: string): Promise<T> {
  return import(name);
}

/** Command that installs a package; null if it is installed. */
export function missingPackage(name: string): string | null {
  const isInstalled = existsSync(join(import.meta.dirname, 'node_modules', name));
  return isInstalled ? null : 'cd bench/packages && npm install';
}

export function missingPython(): string | null {
  if (existsSync(PYTHON)) return null;
  return 'cd bench/packages && python3 -m venv .venv && .venv/bin/pip install -r requirements.txt';
}
