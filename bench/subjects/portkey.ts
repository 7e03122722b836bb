/** Portkey's open-source gateway. It checks no key of its own, and stores and bills nothing. */
import { readFileSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { freePorts, listens, Processes } from './processes.ts';
import type { Servers } from './types.ts';

interface Gateway {
  /** Path of the program `gateway` of the package `@portkey-ai/gateway`. */
  readonly program: string;
  readonly workers: number;
}

/** Portkey has no configuration: each call names its upstream in these headers. */
export function portkeyHeaders(upstreamUrl: string): Record<string, string> {
  return { 'x-portkey-provider': 'openai', 'x-portkey-custom-host': upstreamUrl };
}

/** The program is in the folder `build` of its package. */
function versionOf(program: string): string {
  const manifest = join(dirname(realpathSync(program)), '../package.json');
  const { version }: { version: string } = JSON.parse(readFileSync(manifest, 'utf8'));
  return `Portkey ${version}`;
}

export function portkey({ program, workers }: Gateway): Servers {
  return {
    name: 'portkey',
    async start({ directory }) {
      const version = versionOf(program);
      const ports = await freePorts(workers);
      const processes = new Processes();
      for (const port of ports) {
        // It runs on the same Node as the store.
        processes.start(process.execPath, [program, `--port=${port}`, '--headless'], {
          logFile: join(directory, `${port}.log`),
          cwd: directory,
          env: { NODE_ENV: 'production' },
        });
      }
      for (const port of ports) await processes.until('Portkey to listen', () => listens(port));
      const urls = ports.map((port) => `http://127.0.0.1:${port}`);
      return { version, urls, pids: () => processes.pids, stop: () => processes.stop() };
    },
  };
}
