/** all-MiniLM-L6-v2 on llama.cpp's server, as test/tools/install.sh installs them. */
import { join } from 'node:path';
import { installed, tool, TOOLS } from '../../test/support/tools.ts';
import { temporary } from '../program.ts';
import { freePorts, Processes } from '../subjects/processes.ts';

/** Throws if one is not installed. */
export function embeddingTools(): { server: string; model: string } {
  return {
    server: tool('llama-server', 'llama'),
    model: installed('The embedding model', join(TOOLS, 'embeddings/all-MiniLM-L6-v2.gguf')),
  };
}

export async function withEmbeddingServer<T>(work: (url: string) => Promise<T>): Promise<T> {
  const { server, model } = embeddingTools();
  const [port] = await freePorts(1);
  const origin = `http://127.0.0.1:${port}`;
  const args = `--embeddings --host 127.0.0.1 --port ${port} --cache-ram 0 --threads 1`.split(' ');
  const processes = new Processes();
  processes.start(server, [...args, '--model', model], {
    logFile: join(temporary(), 'llama.log'),
    env: { OMP_NUM_THREADS: '1' },
  });
  try {
    await processes.until('the model to load', async () => (await fetch(`${origin}/health`)).ok);
    return await work(`${origin}/v1`);
  } finally {
    await processes.stop();
  }
}
