/** The model's server, on loopback. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text as readText } from 'node:stream/consumers';
import { after } from 'node:test';
import { json, say, type Seen } from './replies.ts';

export type Script = (seen: Seen) => unknown;

const MODELS = [{ id: 'gpt-4o' }, { id: 'small', max_model_len: 4000 }];

/** Gives every request to `script`. The caller closes the server. */
export async function serveModel(script: Script) {
  const server = createServer(async (request, out) => {
    const { method = '', url = '', headers } = request;
    const [path = ''] = url.split('?');
    // A node may be killed while it sends its request.
    const text = await readText(request).catch(() => null);
    if (text === null) return;
    await script({ method, url, path, headers, text, body: JSON.parse(text || '{}'), out });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { origin, url: `${origin}/v1`, close: () => server.close().closeAllConnections() };
}

/** Each of `next` answers one call. Others get "A" and the number of the call. */
export async function startModel() {
  const model = { seen: [] as Seen[], next: [] as Script[] };
  const { url, close } = await serveModel((seen) => {
    if (seen.path.endsWith('/models')) return json(seen, { data: MODELS });
    const number = model.seen.push(seen);
    const script = model.next.shift();
    return script ? script(seen) : say(seen, `A${number}`);
  });
  after(close);
  return Object.assign(model, { url });
}
