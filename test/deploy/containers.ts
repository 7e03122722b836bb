/** The settings with which the image and the Compose files start a node. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { commandOf, ROOT, SERVER as PROGRAM } from '../support/programs.ts';
import { parseDockerfile } from './dockerfile.ts';
import { Hosts } from './hosts.ts';

export const SERVER: string[] = commandOf(PROGRAM);
/** For a node of `Hosts`, with a smaller ballast file. */
export const ON_HOST = { FASTPACA_RAFT_DATA_DIR: Hosts.DATA, FASTPACA_BALLAST_BYTES: '0' };

const stage = parseDockerfile(readFileSync(join(ROOT, 'Dockerfile'), 'utf8')).at(-1);
const variables = (stage?.instructions ?? [])
  .flatMap(({ name, text }) => (name === 'ENV' ? text.split(' ') : []))
  .filter((pair) => /^(FASTPACA_|NODE_ENV)/.test(pair))
  .map((pair) => pair.split('='));
export const IMAGE: Record<string, string> = { ...Object.fromEntries(variables), ...ON_HOST };

interface Service {
  readonly build?: string;
  readonly image?: string;
  readonly environment?: Readonly<Record<string, string | null>>;
  readonly ports?: readonly string[];
  readonly volumes: readonly string[];
  readonly cap_drop?: readonly string[];
  readonly stop_grace_period?: string;
  readonly read_only?: boolean;
  readonly command?: readonly string[];
}

export interface File {
  readonly services: Readonly<Record<string, Service>>;
  readonly volumes: Readonly<Record<string, null>>;
}

export function compose(): { file: File; services: File['services']; nodes: [string, Service][] } {
  const file: File = parse(readFileSync(join(ROOT, 'docker-compose.yml'), 'utf8'), { merge: true });
  return {
    file,
    services: file.services,
    nodes: Object.entries(file.services).filter(([name]) => name.startsWith('fastpaca-')),
  };
}

/** Fills in ${NAME:-default} as Compose does without the variable. A name without a value has that of `shell`, if any. */
export function environment(
  service: Service,
  shell: Record<string, string> = {},
): Record<string, string> {
  const all = Object.entries(service.environment ?? {}).map(([name, value]) => [
    name,
    value?.replace(/\$\{\w+:-([^}]*)\}/g, '$1') ?? shell[name],
  ]);
  return Object.fromEntries(all.filter(([, value]) => value !== undefined));
}
