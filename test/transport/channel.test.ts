/** Connections between nodes: who gets one, what others on the way can do, and what strangers cost. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { Server } from 'node:http';
import { connect, createServer as createTcpServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { afterEach, test } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { Client } from 'undici';
import { PeerKeys } from '../../src/transport/channel.ts';
import { HANDSHAKES_MAX, PEER_PATH, PeerDialer, PeerDoor } from '../../src/transport/channel.ts';
import { listen } from '../support/ports.ts';

const closing: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of closing.splice(0).reverse()) await close();
});

interface Place {
  readonly port: number;
  readonly door: PeerDoor;
  refused: number;
}

function portOf(server: { address(): AddressInfo | string | null }): number {
  const address = server.address();
  return typeof address === 'object' && address !== null ? address.port : 0;
}

/** A node's port with nothing behind it but an answer that names the node. */
async function place(name: string, keys: PeerKeys): Promise<Place> {
  const door = new PeerDoor(keys, () => place.refused++);
  door.createServer((_request, response) => response.end(name)).on('upgrade', (_request, socket) => socket.end('HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n'));
  const server: Server = createServer((_request, response) => response.writeHead(404).end());
  server.on('upgrade', (request, socket, head) => door.handleUpgrade(request, socket, head));
  await listen(server);
  const sockets = new Set<Socket>();
  server.on('connection', (socket: Socket) => sockets.add(socket));
  closing.push(() => {
    for (const socket of sockets) socket.destroy();
    return new Promise((resolve) => server.close(resolve));
  });
  const place = { port: portOf(server), door, refused: 0 };
  return place;
}

async function ask(port: number, keys: PeerKeys): Promise<string> {
  const client = new Client(`http://127.0.0.1:${port}`, { connect: new PeerDialer(keys, null).connector(1000) });
  try {
    const { body } = await client.request({ method: 'GET', path: '/' });
    return await body.text();
  } finally {
    await client.destroy();
  }
}

test('two nodes connect if their lists of secrets overlap', async () => {
  const cases: [string[], string[], boolean][] = [
    [['old'], ['new', 'old'], true],
    [['new'], ['new', 'old'], true],
    [['old', 'new'], ['new', 'other'], true],
    [['old'], ['new'], false],
    [[], ['new'], false],
  ];
  for (const [here, there, isExpected] of cases) {
    const { port } = await place('b', new PeerKeys(there));
    const answer = await ask(port, new PeerKeys(here)).catch(String);
    if (isExpected) assert.equal(answer, 'b');
    else assert.match(answer, /no key in common with this node; set the same FASTPACA_CLUSTER_SECRET on every node/);
  }
});

test('without a secret anyone may connect before the founding; afterwards the minted key is demanded, beside a secret that is set later', async () => {
  const keys = new PeerKeys([]);
  const { port } = await place('b', keys);
  const member = new PeerKeys([]);
  assert.equal(await ask(port, new PeerKeys([])), 'b');
  for (const each of [keys, member]) each.setFounded('minted');
  await assert.rejects(ask(port, new PeerKeys([])), /no key in common/);
  assert.equal(await ask(port, member), 'b');
  const later = new PeerKeys(['secret']);
  later.setFounded('minted');
  assert.equal(await ask(port, later), 'b');
});

test('a connection from before the founding does not outlive it', async (t) => {
  const keys = new PeerKeys([]);
  const { port } = await place('b', keys);
  const connect = new PeerDialer(new PeerKeys([]), null).connector(1000);
  const [asking, upgrading] = [0, 1].map(() => new Client(`http://127.0.0.1:${port}`, { connect }));
  for (const client of [asking, upgrading]) {
    t.after(() => client?.destroy());
    assert.equal(await (await client?.request({ method: 'GET', path: '/' }))?.body.text(), 'b');
  }
  keys.setFounded('minted');
  await assert.rejects(async () => asking?.request({ method: 'GET', path: '/' }), { code: 'UND_ERR_SOCKET' });
  await assert.rejects(async () => upgrading?.upgrade({ path: '/' }), { code: 'UND_ERR_SOCKET' });
});

test('a session from before the founding does not outlive it', async () => {
  const keys = new PeerKeys([]);
  const { port } = await place('b', keys);
  const sessions: Buffer[] = [];
  const stranger = new PeerKeys([]);
  /** Goes through the upgrade by hand, as a client that offers what it likes. */
  const enter = async (session?: Buffer): Promise<string> => {
    const socket = connect(port, '127.0.0.1');
    socket.write(`GET ${PEER_PATH} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: fastpaca-peer\r\nx-fastpaca-keys: ${stranger.all.map(({ id }) => id).join()}\r\n\r\n`);
    const [answer] = await once(socket, 'data');
    const identity = /x-fastpaca-handshake: (\S+)/.exec(String(answer))?.[1] ?? 'none';
    const psk = stranger.all[0]?.secret ?? assert.fail();
    const secured = connectTls({ socket, ciphers: 'TLS_AES_128_GCM_SHA256', ...(session === undefined ? { pskCallback: () => ({ identity, psk }) } : { session }), checkServerIdentity: () => undefined });
    secured.on('session', (ticket) => sessions.push(ticket));
    secured.write('GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n');
    let text = '';
    secured.on('data', (bytes) => (text += String(bytes)));
    secured.on('error', () => undefined);
    await once(secured, 'close');
    return text;
  };
  assert.match(await enter(), /200 OK/);
  assert.ok(sessions[0] !== undefined, 'a ticket was given');
  assert.equal(await enter(sessions[0]), '');
  keys.setFounded('minted');
  assert.equal(await enter(sessions[0]).catch(() => ''), '');
});

test('a relay can neither read a connection nor take it over', async () => {
  const secrets = ['a secret'];
  const { port } = await place('b', new PeerKeys(secrets));
  const heard: Buffer[] = [];
  let isTampering = false;
  const relay = createTcpServer((client) => {
    const upstream = connect(port, '127.0.0.1');
    for (const [from, to] of [[client, upstream], [upstream, client]] as const) {
      from.on('error', () => from.destroy());
      from.on('close', () => to.destroy());
      from.on('data', (bytes: Buffer) => {
        heard.push(bytes);
        // Encrypted data of the client follows its first message of TLS.
        const isEncrypted = from === client && bytes[0] !== 0x16 && !bytes.includes('HTTP/1.1');
        if (isTampering && isEncrypted) bytes[bytes.length - 1] = 255 - (bytes.at(-1) ?? 0);
        to.write(bytes);
      });
    }
  });
  await listen(relay);
  closing.push(() => relay.close());
  assert.equal(await ask(portOf(relay), new PeerKeys(secrets)), 'b');
  const all = Buffer.concat(heard).toString('latin1');
  assert.ok(all.includes('101 Switching Protocols') && !all.includes('200 OK') && !all.includes(secrets[0] ?? ''));
  isTampering = true;
  await assert.rejects(ask(portOf(relay), new PeerKeys(secrets)));
});

test('strangers take no place from nodes, and are not kept', async () => {
  const keys = new PeerKeys(['a secret']);
  const node = await place('b', keys);
  const upgrade = (offered: string): Socket => {
    const socket = connect(node.port, '127.0.0.1');
    socket.on('error', () => undefined);
    socket.write(`GET ${PEER_PATH} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: fastpaca-peer\r\nx-fastpaca-keys: ${offered}\r\n\r\n`);
    return socket;
  };
  const stranger = upgrade('guess');
  const [answer] = await once(stranger, 'data');
  assert.match(String(answer), /^HTTP\/1\.1 401/);
  assert.equal(node.door.handshakes, 0);
  // A listener knows the ids of keys, not the keys.
  const overheard = keys.all[0]?.id ?? '';
  const sockets = await Promise.all(
    Array.from({ length: HANDSHAKES_MAX + 20 }, async () => {
      const socket = upgrade(overheard);
      await once(socket, 'data');
      return socket;
    }),
  );
  assert.equal(node.door.handshakes, HANDSHAKES_MAX);
  assert.equal(await ask(node.port, keys), 'b');
  for (const socket of sockets) socket.end(Buffer.alloc(10_000, 'x'));
  await Promise.all(sockets.map((socket) => socket.closed || once(socket.resume(), 'close')));
  assert.equal(node.door.handshakes, 0);
});

test('a handshake that stalls or breaks off is no refusal, and one with a wrong key is', async () => {
  const keys = new PeerKeys(['a secret']);
  const node = await place('b', keys);
  const upgraded = async (): Promise<{ socket: Socket; identity: string }> => {
    const socket = connect(node.port, '127.0.0.1').on('error', () => undefined);
    socket.write(`GET ${PEER_PATH} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: fastpaca-peer\r\nx-fastpaca-keys: ${keys.all[0]?.id}\r\n\r\n`);
    const [answer] = await once(socket, 'data');
    return { socket, identity: /x-fastpaca-handshake: (\S+)/.exec(String(answer))?.[1] ?? '' };
  };
  (await upgraded()).socket.resetAndDestroy();
  await once((await upgraded()).socket.resume(), 'close');
  assert.equal(node.refused, 0);
  const { socket, identity } = await upgraded();
  const secured = connectTls({ socket, ciphers: 'TLS_AES_128_GCM_SHA256', pskCallback: () => ({ identity, psk: Buffer.alloc(32) }) });
  await once(secured, 'error');
  assert.equal(node.refused, 1);
});
