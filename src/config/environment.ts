/**
 * Environment of the server: its real variables, completed from environment files. Files that Node
 * or systemd have loaded are read again, because both drop the lines that they do not understand.
 */
import { readFileSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { parseArgs, parseEnv } from 'node:util';
import { intendedVariable, VARIABLES, type ConfigError } from './config.ts';
import { messageOf } from '../base/errors.ts';
import { parseEnvFile, type Assignment } from './env-file.ts';
import { optionOf, type Settings } from './setting-options.ts';

const FILE_BYTES_MAX = 1024 * 1024;
/** Reported per file: one of another kind has a fault in every line. */
const BAD_LINES_MAX = 20;
/** Taken from files beside VARIABLES: libraries read some, and loadConfig refuses unknown ones. */
const TAKEN = /^(?:FASTPACA_|OTEL_|PG[A-Z]|NODE_ENV$)/;
/** Also taken with FASTPACA_APPS_FILE, whose `key_env` may name them. */
const KEY_NAME = /KEY|TOKEN|SECRET/i;
/** Applications have these too. */
const ARCHIVE_ONLY: readonly string[] = ['DATABASE_URL', 'DB_POOL_SIZE', 'MIGRATE_ON_BOOT'];

type Variables = Record<string, string | undefined>;
type Placed = Assignment & { readonly place: string };

export interface Environment {
  readonly variables: Variables;
  /** Paths of the files that were read. */
  readonly files: string[];
  /** File and line, or option, of each variable that has its value from there. */
  readonly places: Map<string, string>;
  /** They prevent a start. */
  readonly problems: string[];
  /** Settings without effect. */
  readonly warnings: string[];
}

interface Sources {
  /** Options of Node, which may name files. */
  readonly execArgv: readonly string[];
  /** Read `.env` of the working directory. */
  readonly dotenv: boolean;
  /** From the command line. They win over all others. */
  readonly settings?: Settings;
  /** About the command line. */
  readonly warnings?: readonly string[];
}

/** Changes `variables` in place. Real variables win over files, and later files over earlier ones. */
export function loadEnvironment(variables: Variables, sources: Sources): Environment {
  const { execArgv, dotenv, settings = {} } = sources;
  const environment: Environment = {
    variables,
    files: [],
    places: new Map(),
    problems: [],
    warnings: [...(sources.warnings ?? [])],
  };
  const ofNode = filesOfNode(execArgv);
  const credentials = variables['CREDENTIALS_DIRECTORY'];
  const paths = new Set([
    ...(dotenv ? [resolve('.env')] : []),
    ...(credentials ? [resolve(credentials, 'fastpaca.env')] : []),
    ...ofNode,
  ]);
  const assignments = [...paths].flatMap((path) =>
    readAssignments(environment, path, ofNode.includes(path)),
  );
  Object.assign(variables, settings);
  for (const name of Object.keys(settings)) environment.places.set(name, optionOf(name));
  const remaining = assignments.filter(({ name }) => !Object.hasOwn(settings, name));
  assign(
    environment,
    remaining.filter(({ name }) => isSetting(name)),
  );
  if (variables['FASTPACA_APPS_FILE']) assignKeys(environment, remaining);
  if (!variables['FASTPACA_ARCHIVER_ENABLED'])
    reportUnusedDatabase(environment, settings, remaining);
  if (variables['FASTPACA_EMBEDDING_URL'] && !variables['FASTPACA_EMBEDDING_MODEL'])
    environment.warnings.push(
      'FASTPACA_EMBEDDING_URL is ignored: set FASTPACA_EMBEDDING_MODEL to recall by meaning',
    );
  return environment;
}

function reportUnusedDatabase(
  environment: Environment,
  options: Settings,
  lines: readonly Assignment[],
): void {
  const { variables, problems, warnings } = environment;
  for (const name of ['DATABASE_URL', 'FASTPACA_POSTGRES_URL']) {
    // Unlike a variable, an option cannot be meant for another program.
    if (name in options) {
      problems.push(`${optionOf(name)} has no effect without --archiver-enabled.`);
    } else if (variables[name] || lines.some((line) => line.name === name)) {
      warnings.push(
        `${name} is ignored: set FASTPACA_ARCHIVER_ENABLED to true, or to false if you want no archive`,
      );
    }
  }
}

/** The message of the error, after the file and line of its variable. */
export function placedMessage({ places }: Environment, error: ConfigError): string {
  const place = places.get(error.requiredBy ?? error.variable);
  return place === undefined ? error.message : `${place}: ${error.message}`;
}

function filesOfNode(execArgv: readonly string[]): string[] {
  const options = {
    'env-file': { type: 'string' },
    'env-file-if-exists': { type: 'string' },
  } as const;
  const { tokens } = parseArgs({ args: [...execArgv], options, strict: false, tokens: true });
  return tokens.flatMap((token) =>
    token.kind === 'option' && token.name in options ? [resolve(token.value ?? '')] : [],
  );
}

function isTaken(name: string): boolean {
  return Object.hasOwn(VARIABLES, name) || TAKEN.test(name);
}

function isSetting(name: string): boolean {
  return isTaken(name) || /^fastpaca_/i.test(name) || intendedVariable(name) !== null;
}

/** null if there is nothing to read. */
function readBytes({ problems }: Environment, path: string, isOfNode: boolean): Buffer | null {
  try {
    const stats = statSync(path, { throwIfNoEntry: false });
    // A folder .env is a virtual environment of Python. A pipe can be read only once.
    if (stats === undefined || !(stats.isFile() || (stats.isFIFO() && !isOfNode))) return null;
    if (stats.size <= FILE_BYTES_MAX) return readFileSync(path);
    problems.push(
      `${path} has ${stats.size} bytes; an environment file may have ${FILE_BYTES_MAX}.`,
    );
  } catch (error) {
    problems.push(`${path} cannot be read: ${messageOf(error)}`);
  }
  return null;
}

function readAssignments(environment: Environment, path: string, isOfNode: boolean): Placed[] {
  const { variables, files, problems } = environment;
  const bytes = readBytes(environment, path, isOfNode);
  if (bytes === null) return [];
  files.push(path);
  // Settings that Node took from the file must not pass for real variables.
  for (const [name, value] of Object.entries(isOfNode ? parseEnv(bytes.toString()) : {})) {
    if (variables[name] === value && isSetting(name)) delete variables[name];
  }
  const { assignments, others } = parseEnvFile(bytes, isSetting);
  // For Docker, a name alone passes a real variable on.
  const bad = others.filter(({ text }) => text.includes('\0') || !Object.hasOwn(variables, text));
  for (const { line, text } of bad.slice(0, BAD_LINES_MAX)) {
    problems.push(`${path}, line ${line}: ${lineProblem(text)}.`);
  }
  return assignments.map((assignment) => ({
    ...assignment,
    place: `${path}, line ${assignment.line}`,
  }));
}

/** Never quotes the line, which may hold a secret. */
function lineProblem(text: string): string {
  if (text.includes('\0')) return 'the line is not UTF-8; save the file as UTF-8';
  const name = text
    .split(/\W+/, 3)
    .map(intendedVariable)
    .find((found) => found !== null);
  if (name !== undefined) return `${name} is not understood; write ${name}=value`;
  return 'the line is not understood; write NAME=value, or begin a comment with #';
}

function assignKeys({ variables, warnings }: Environment, assignments: readonly Placed[]): void {
  const last = new Map(assignments.map((assignment) => [assignment.name, assignment]));
  for (const { name, value, fault, place } of last.values()) {
    if (isSetting(name) || !KEY_NAME.test(name) || variables[name] !== undefined) continue;
    if (fault === null) variables[name] = value;
    else warnings.push(`${place}: ${name} ${fault}`);
  }
}

function assign(
  { variables, places, problems, warnings }: Environment,
  assignments: readonly Placed[],
): void {
  const last = new Map(assignments.map((assignment) => [assignment.name, assignment]));
  const valueOf = (name: string): string | undefined => variables[name] ?? last.get(name)?.value;
  const hasArchive = /^(?:true|1|yes|on)$/i.test(
    valueOf('FASTPACA_ARCHIVER_ENABLED')?.trim() ?? '',
  );
  for (const assignment of assignments) {
    const { name, value, fault, place } = assignment;
    const intended = intendedVariable(name) ?? name.toUpperCase();
    if (!hasArchive && ARCHIVE_ONLY.includes(intended)) continue;
    if (intended === 'DATABASE_URL' && valueOf('FASTPACA_POSTGRES_URL')) continue;
    const winner = last.get(name) ?? assignment;
    if (!isTaken(name)) {
      problems.push(`${place}: ${name} is not a known variable; did you mean ${intended}?`);
    } else if (winner !== assignment) {
      if (winner.value !== value)
        warnings.push(`${place}: ${name} is overridden by ${winner.place}`);
    } else if (variables[name] !== undefined) {
      if (variables[name].trim() === value) places.set(name, place);
      else warnings.push(`${place}: ${name} is overridden by the environment`);
    } else if (fault === null) {
      variables[name] = value;
      places.set(name, place);
    } else if (hasArchive || !name.startsWith('PG')) {
      problems.push(`${place}: ${name} ${fault}.`);
    }
  }
}
