/** LiteLLM's proxy before one model server. It has no database, so it stores and bills nothing. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePorts, listens, Processes } from './processes.ts';
import type { Servers } from './types.ts';

const READY_MS = 120_000;
/** Files that it would otherwise download. */
const BUNDLED = [
  'MODEL_COST_MAP',
  'ANTHROPIC_BETA_HEADERS',
  'AUTOROUTER_PRESETS',
  'BLOG_POSTS',
  'POLICY_TEMPLATES',
];

interface Proxy {
  /** Path of the program `litellm`. */
  readonly program: string;
  readonly workers: number;
  readonly model: string;
  readonly upstreamUrl: string;
  /** The key that callers must send. */
  readonly key: string;
}

export function litellm({ program, workers, model, upstreamUrl, key }: Proxy): Servers {
  return {
    name: 'litellm',
    async start({ directory }) {
      const [config, ports] = [join(directory, 'config.yaml'), await freePorts(workers)];
      const litellm_params = { model: `openai/${model}`, api_base: upstreamUrl, api_key: 'none' };
      writeFileSync(
        config,
        JSON.stringify({ model_list: [{ model_name: model, litellm_params }] }),
      );
      const env = {
        LITELLM_MASTER_KEY: key,
        LITELLM_MODE: 'PRODUCTION',
        LITELLM_LOG: 'ERROR',
        ...Object.fromEntries(BUNDLED.map((name) => [`LITELLM_LOCAL_${name}`, 'True'])),
      };
      const processes = new Processes();
      // Workers that share a port would not share kept connections evenly.
      for (const port of ports) {
        const args = ['--config', config, '--host', '127.0.0.1', '--port', String(port)];
        processes.start(program, args, {
          logFile: join(directory, `${port}.log`),
          cwd: directory,
          env,
        });
      }
      const urls = ports.map((port) => `http://127.0.0.1:${port}`);
      let version = '';
      for (const url of urls) {
        await processes.until(
          'LiteLLM to listen',
          () => listens(Number(new URL(url).port)),
          READY_MS,
        );
        const answer = await fetch(`${url}/v1/chat/completions`, {
          method: 'POST',
          headers: { 'content-type': 'application/json', authorization: `Bearer ${key}` },
          body: JSON.stringify({ model, messages: [{ role: 'user', content: 'Hello' }] }),
        });
        const text = await answer.text();
        if (!answer.ok) throw new Error(`LiteLLM answered ${answer.status}: ${text}`);
        version = `LiteLLM ${answer.headers.get('x-litellm-version')}`;
      }
      return { version, urls, pids: () => processes.pids, stop: () => processes.stop() };
    },
  };
}
