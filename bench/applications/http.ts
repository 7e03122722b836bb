/** Calls on raw sockets, without a client, so that nearly all CPU time is left to the nodes. */
import assert from 'node:assert/strict';
import { Connection as Socket, type Answer } from '../load/connection.ts';
import { messageJson, textOf } from '../load/text.ts';
import { createContext, loadSdk } from './fastpaca.ts';
import type { Application, Connection } from './types.ts';
import { batches, Workload } from './workload.ts';

/** Bodies differ, so that no cache of texts answers for all of them. */
const BODIES = 1000;

/** Sends one request at a time, and connects again after the node has closed the socket. */
function senderTo(url: string): (line: string, body?: string) => Promise<number> {
  const { host, hostname, port } = new URL(url);
  let socket: Socket | null = null;
  let pending: PromiseWithResolvers<Answer> | undefined;
  const onLost = (reason: string): void => {
    socket = null;
    pending?.reject(new Error(reason));
  };
  return async (line, body = '') => {
    if (socket === null) {
      const target = { host: hostname, port: Number(port || 80) };
      socket = new Socket(target, (answer) => pending?.resolve(answer), onLost);
      await socket.open();
    }
    const type = body && `Content-Type: application/json\r\nContent-Length: ${body.length}\r\n`;
    pending = Promise.withResolvers();
    socket.send(Buffer.from(`${line} HTTP/1.1\r\nHost: ${host}\r\n${type}\r\n${body}`, 'latin1'));
    const { status, text } = await pending.promise;
    if (status >= 300) throw new Error(`${status} ${text}`);
    return 0;
  };
}

/** Workers are spread over the nodes. `request` gives the first line and the body of a call. */
async function open(
  { urls, workers, root, messageBytes }: Connection,
  request: (path: string) => [line: string, body?: string],
): Promise<Application> {
  const client = (await loadSdk(root)).createClient({ baseUrl: urls });
  const workload = new Workload(messageBytes);
  const senders = Array.from({ length: workers }, (_, i) => senderTo(urls[i % urls.length] ?? ''));
  return {
    async fill(id, length) {
      const chat = await createContext(client, id);
      const messages = Array.from({ length }, () => JSON.parse(messageJson(workload.text())));
      for (const batch of batches(messages)) await chat.append(batch);
    },
    perform: (id, worker) =>
      (senders[worker] ?? assert.fail('no connection'))(...request(`/v1/contexts/${id}`)),
  };
}

export function appends(connection: Connection): Promise<Application> {
  const bodyOf = (i: number) => `{"message":${messageJson(textOf(i, connection.messageBytes))}}`;
  const bodies = Array.from({ length: BODIES }, (_, i) => bodyOf(i));
  let calls = 0;
  return open(connection, (path) => [`POST ${path}/messages`, bodies[calls++ % BODIES] ?? '']);
}

export function windows(connection: Connection): Promise<Application> {
  return open(connection, (path) => [`GET ${path}/context`]);
}
