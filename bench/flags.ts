/** Flags of the benchmarks. One declaration gives a flag's default, check, type and help. */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { messageOf } from '../src/base/errors.ts';

interface Flag<T> {
  readonly kind: 'value' | 'toggle' | 'operand';
  readonly help: string;
  /** Gets one text for each occurrence on the command line. Throws if it is invalid. */
  readonly read: (texts: readonly string[]) => T;
}

/** The key `modelMs` declares `--model-ms`. */
export type Flags = Readonly<Record<string, Flag<unknown>>>;
export type Values<F extends Flags> = { [K in keyof F]: ReturnType<F[K]['read']> };
type Parser<T> = (text: string) => T;

export function flag<T>(parse: Parser<T>, usual: string, help: string): Flag<T> {
  const read = (texts: readonly string[]): T => parse(texts.at(-1) ?? usual);
  return { kind: 'value', help: `${help} (${usual})`, read };
}

export function optional<T>(parse: Parser<T>, help: string): Flag<T | undefined> {
  return { kind: 'value', help, read: (texts) => texts.map(parse).at(-1) };
}

export function repeated<T>(parse: Parser<T>, help: string): Flag<T[]> {
  return { kind: 'value', help: `${help}; may be repeated`, read: (texts) => texts.map(parse) };
}

export function toggle(help: string): Flag<boolean> {
  return { kind: 'toggle', help, read: (texts) => texts.length > 0 };
}

/** An argument without a name. Operands are read in the order of their declaration. */
export function operand<T>(value: Flag<T>): Flag<T> {
  return { ...value, kind: 'operand' };
}

export function atLeast(least: number): Parser<number> {
  return (text) => {
    if (/^\d+$/.test(text) && Number(text) >= least) return Number(text);
    throw new Error(`"${text}" is no whole number of at least ${least}`);
  };
}

export const whole = atLeast(1);

export function positive(text: string): number {
  if (Number.isFinite(Number(text)) && Number(text) > 0) return Number(text);
  throw new Error(`"${text}" is no number above 0`);
}

/** The absolute path of a checkout of this project. */
export function checkout(path: string): string {
  if (existsSync(resolve(path, 'src/main.ts'))) return resolve(path);
  throw new Error(`${path} is no checkout`);
}

/** Values between commas, each once. */
export function listOf<T>(parse: Parser<T>): Parser<T[]> {
  return (list) => [...new Set(list.split(',').map(parse))];
}

type Choice = string | { readonly name: string };

function nameOf(choice: Choice): string {
  return typeof choice === 'string' ? choice : choice.name;
}

export function oneOf<const T extends Choice>(all: readonly T[]): Parser<T> {
  return (text) => {
    const found = all.find((one) => nameOf(one) === text);
    if (found !== undefined) return found;
    throw new Error(`"${text}" is none of ${all.map(nameOf).join(', ')}`);
  };
}

/** A list of choices, by default all. */
export function someOf<const T extends Choice>(all: readonly T[], help: string): Flag<T[]> {
  return flag(listOf(oneOf(all)), all.map(nameOf).join(), help);
}

export const PROFILE = optional(String, 'folder for CPU profiles');
export const WARMUP = flag(positive, '20', 'seconds of load before a node is measured');

function dashed(key: string): string {
  return key.replaceAll(/[A-Z]/g, '-$&').toLowerCase();
}

function labelOf(key: string, { kind }: Flag<unknown>): string {
  return kind === 'operand' ? key.toUpperCase() : `--${dashed(key)}`;
}

export function helpOf(flags: Flags): string {
  return Object.entries(flags)
    .map(([key, one]) => `  ${labelOf(key, one).padEnd(16)} ${one.help}`)
    .join('\n');
}

export function parseFlags<F extends Flags>(flags: F, args: string[]): Values<F> {
  const options: Record<string, { type: 'string' | 'boolean'; multiple: true }> = {};
  for (const [key, { kind }] of Object.entries(flags)) {
    if (kind === 'operand') continue;
    options[dashed(key)] = { type: kind === 'toggle' ? 'boolean' : 'string', multiple: true };
  }
  const { values, positionals } = parseArgs({ args, options, allowPositionals: true });
  const entries = Object.entries(flags).map(([key, one]) => {
    const given = one.kind === 'operand' ? positionals.splice(0, 1) : values[dashed(key)];
    try {
      return [key, one.read(given?.map(String) ?? [])];
    } catch (cause) {
      throw new Error(`${labelOf(key, one)}: ${messageOf(cause)}`, { cause });
    }
  });
  if (positionals.length > 0) throw new Error(`Unexpected argument "${positionals[0]}"`);
  return Object.fromEntries(entries);
}
