/** Calls on raw sockets, without a client, so that nearly all CPU time is left to the nodes. */
import assert from 'node:assert/strict';
import { Connection as Socket, type Answer } from '../load/connection.ts';
import { messageJson, textOf } from '../load/text.ts';
import { createContext, loadSdk, toParts, TURN_SETTINGS } from './fastpaca.ts';
import type { Application, Connection } from './types.ts';
import { batches, Workload } from './workload.ts';

/** Bodies differ, so that no cache of texts answers for all of them. */
const BODIES = 1000;

/** `headers`: whole lines. */
type Send = (line: string, body?: string, headers?: string) => Promise<number>;

/** Sends one request at a time, and connects again after the node has closed the socket. */
function senderTo(url: string): Send {
  const { host, hostname, port } = new URL(url);
  let socket: Socket | null = null;
  let pending: PromiseWithResolvers<Answer> | undefined;
  const onLost = (reason: string): void => {
    socket = null;
    pending?.reject(new Error(reason));
  };
  return async (line, body = '', headers = '') => {
    if (socket === null) {
      const target = { host: hostname, port: Number(port || 80) };
      socket = new Socket(target, (answer) => pending?.resolve(answer), onLost);
      await socket.open();
    }
    const type = body && `Content-Type: application/json\r\nContent-Length: ${body.length}\r\n`;
    pending = Promise.withResolvers();
    socket.send(
      Buffer.from(`${line} HTTP/1.1\r\nHost: ${host}\r\n${type}${headers}\r\n${body}`, 'latin1'),
    );
    const { status, text } = await pending.promise;
    if (status >= 300) throw new Error(`${status} ${text}`);
    return 0;
  };
}

/** Workers are spread over the nodes. */
async function open(
  { urls, workers, root, messageBytes }: Connection,
  perform: (send: Send, path: string) => Promise<number>,
  create = createContext,
): Promise<Application> {
  const client = (await loadSdk(root)).createClient({ baseUrl: urls });
  const workload = new Workload(messageBytes);
  const senders = Array.from({ length: workers }, (_, i) => senderTo(urls[i % urls.length] ?? ''));
  return {
    async fill(id, length) {
      const chat = await create(client, id);
      const messages = Array.from({ length }, () => JSON.parse(messageJson(workload.text())));
      for (const batch of batches(messages)) await chat.append(batch);
    },
    perform: (id, worker) =>
      perform(senders[worker] ?? assert.fail('no connection'), `/v1/contexts/${id}`),
  };
}

export function appends(connection: Connection): Promise<Application> {
  const bodyOf = (i: number) => `{"message":${messageJson(textOf(i, connection.messageBytes))}}`;
  const bodies = Array.from({ length: BODIES }, (_, i) => bodyOf(i));
  let calls = 0;
  return open(connection, (send, path) => send(`POST ${path}/messages`, bodies[calls++ % BODIES]));
}

/** The two calls of a client's turn: the question with its window, and the answer. */
export function turns(connection: Connection): Promise<Application> {
  const workload = new Workload(connection.messageBytes);
  const perform = async (send: Send, path: string): Promise<number> => {
    const append = (body: object) =>
      send(
        `POST ${path}/messages`,
        JSON.stringify(body),
        `Idempotency-Key: ${crypto.randomUUID()}\r\n`,
      );
    await append({ message: toParts(workload.question()), window: { for: 'openai' } });
    return append({ messages: workload.answer().map(toParts) });
  };
  return open(connection, perform, (client, id) => createContext(client, id, TURN_SETTINGS));
}

export function windows(connection: Connection): Promise<Application> {
  return open(connection, (send, path) => send(`GET ${path}/context`));
}
