/** Reads the units of deploy/systemd, and asks systemd-analyze about them. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ROOT } from '../support/programs.ts';
import { tool } from '../support/tools.ts';

const UNITS = join(ROOT, 'deploy/systemd');
const analyze = (...args: string[]) => promisify(execFile)(tool('systemd-analyze'), args);

export function unitText(unit: string): string {
  return readFileSync(join(UNITS, unit), 'utf8');
}

/** Values of a setting, in order. */
export function settingOf(unit: string, name: string): string[] {
  const lines = unitText(unit).matchAll(new RegExp(`^${name}=(.*)$`, 'gm'));
  return [...lines].map(([, value = '']) => value);
}

/** Errors and warnings about all units. Unknown settings are only warned of. */
export async function verifyUnits(): Promise<string> {
  const dir = mkdtempSync(join(tmpdir(), 'fastpaca-unit-'));
  try {
    symlinkSync(process.execPath, join(dir, 'fastpaca'));
    symlinkSync(join(ROOT, 'deploy/fastpaca-off-site'), join(dir, 'fastpaca-off-site'));
    const units = readdirSync(UNITS);
    for (const unit of units) {
      writeFileSync(join(dir, unit), unitText(unit).replaceAll('/usr/local/bin', dir));
    }
    return (await analyze('verify', ...units.map((unit) => join(dir, unit)))).stderr;
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

/** Findings of `systemd-analyze security`. */
export async function privilegesOf(unit: string): Promise<string[]> {
  const { stdout } = await analyze('security', '--offline=true', '--json=short', join(UNITS, unit));
  const findings: { json_field: string; set: boolean | null }[] = JSON.parse(stdout);
  assert.ok(findings.length > 70);
  return findings.filter(({ set }) => set === false).map(({ json_field }) => json_field);
}

export async function allowedCalls(unit: string): Promise<Set<string>> {
  const allowed = new Set<string>();
  for (const line of settingOf(unit, 'SystemCallFilter')) {
    for (const call of await callsOf(line.replace(/^~/, '').split(' '))) {
      if (line.startsWith('~')) allowed.delete(call);
      else allowed.add(call);
    }
  }
  assert.ok(allowed.size > 200 && !allowed.has('mount'), `${allowed.size} system calls`);
  return allowed;
}

/** Replaces groups of system calls by their members. */
async function callsOf(names: readonly string[]): Promise<string[]> {
  const expand = async (name: string): Promise<string[]> => {
    if (!name.startsWith('@')) return [name];
    const { stdout } = await analyze('syscall-filter', name);
    return callsOf(stdout.match(/(?<=^ +)[\w@].*/gm) ?? []);
  };
  return (await Promise.all(names.map(expand))).flat();
}
