/** The division of open files and memory, and the streams that it admits. */
import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { dividePlaces, type Resources } from '../../src/http/connection-places.ts';
import { Connections, GUESTS_MAX } from '../../src/http/connections.ts';
import { StreamPlaces } from '../../src/streams/stream-places.ts';

const GiB = 1024 ** 3;
const AMPLE = { files: 1_048_576, postgresFiles: 10, memoryBytes: 64 * GiB, heapBytes: 4 * GiB };

function* machines(): Iterable<[Resources, number | null]> {
  for (const files of [256, 1024, 4096, 20_000, 65_536, Number.POSITIVE_INFINITY]) {
    for (const memoryBytes of [GiB / 2, GiB, 2 * GiB, 64 * GiB]) {
      const resources = { ...AMPLE, files, memoryBytes, heapBytes: Math.min(memoryBytes, GiB) / 2 };
      for (const setting of [null, 0, 1, 512, 10_000, 100_000]) yield [resources, setting];
    }
  }
}

/** The division of 0.4.0, which did not count connections to other nodes. */
function released({ files, postgresFiles }: Resources, setting: number | null) {
  const tables = Math.min(1000, Math.ceil(files / 5));
  const limit = Math.min(files, 2 ** 40);
  const free = limit - Math.min(256 + tables + postgresFiles + 64, Math.ceil(limit / 2));
  const quarter = Math.floor(free / 4);
  const streams = Math.min(setting ?? 512, quarter);
  const connections = Math.min(free - streams, 10_000 + 2 * streams);
  const peers = Math.min(quarter, Math.floor(connections / 2));
  return { free, streams, peers, calls: connections - streams - peers };
}

function nodeWith(resources: Partial<Resources>, setting: number | null = null): StreamPlaces {
  const { connections, streams } = dividePlaces({ ...AMPLE, ...resources }, setting);
  return new StreamPlaces(streams, new Connections({ placesMax: connections }));
}

/** Calls `add` until it throws. */
function fill(add: () => void): { count: number; refusal: string } {
  for (let count = 0; count < 200_000; count++) {
    try {
      add();
    } catch (error) {
      return { count, refusal: String(error) };
    }
  }
  assert.fail('nothing was refused');
}

const addClients = (places: StreamPlaces) => fill(() => places.addClient(new PassThrough()));
const addPeers = (places: StreamPlaces) => fill(() => places.addPeer(new PassThrough()));

test('the storage keeps its files, and no kind of connection gets less than in 0.4.0', () => {
  for (const [resources, setting] of machines()) {
    const { connections, streams } = dividePlaces(resources, setting);
    const before = released(resources, setting);
    const what = JSON.stringify({ resources, setting, connections, streams });
    assert.ok(connections <= before.free, what);
    assert.ok(resources.files - connections - GUESTS_MAX >= Math.min(256, resources.files / 4));
    assert.ok(streams.clients >= before.streams && streams.clients <= (setting ?? Infinity), what);
    assert.ok(streams.clientPlaces >= 2 * before.streams && streams.peers >= before.peers, what);
    assert.ok(streams.places - streams.peers >= 2 * before.streams, what);
    assert.ok(streams.places - streams.clientPlaces >= before.peers / 8, what);
    assert.ok(connections - streams.places >= Math.min(5000, Math.floor(before.free / 4)), what);
  }
});

test('the scarcest resource limits the streams, and the refusal names it', () => {
  const cases: [Partial<Resources>, number | null, number, string][] = [
    [{ files: 20_000, memoryBytes: 2 * GiB }, null, 13_125, 'open files'],
    [{ files: 20_000 }, 100_000, 13_125, 'open files'],
    [{ files: 65_536, memoryBytes: 2 * GiB }, null, 16_384, 'memory'],
    [{ memoryBytes: GiB / 2 }, null, 512, 'memory'],
    [{ heapBytes: GiB / 4 }, null, 8192, 'the heap'],
    [{}, 100, 100, 'FASTPACA_STREAM_MAX_CONNECTIONS'],
  ];
  for (const [resources, setting, streams, cause] of cases) {
    const { count, refusal } = addClients(nodeWith(resources, setting));
    assert.equal(count, streams);
    assert.match(refusal, new RegExp(`${streams} open streams, the limit set by ${cause}`));
  }
});

test('a relayed stream takes a second place until its connection is released', () => {
  const places = nodeWith({ files: 20_000 });
  for (let i = 0; i < 5000; i++) assert.equal(places.takeRelay(), null);
  assert.equal(addClients(places).count, 13_125 - 5000);
  assert.match(String(places.takeRelay()), /5000 connections for relayed streams.*open files/);
  places.releaseRelay();
  assert.equal(addClients(places).count, 1);
});

test('clients and other nodes leave each other a share', () => {
  const [clientsFirst, peersFirst] = [nodeWith({ files: 20_000 }), nodeWith({ files: 20_000 })];
  assert.deepEqual([addClients(clientsFirst).count, addPeers(clientsFirst).count], [13_125, 876]);
  assert.deepEqual([addPeers(peersFirst).count, addClients(peersFirst).count], [4667, 9334]);
});

test('a connection to another node counts among all connections', () => {
  const { streams } = dividePlaces(AMPLE, null);
  const places = new StreamPlaces(streams, new Connections({ placesMax: 1 }));
  assert.equal(places.takeRelay(), null);
  assert.match(String(places.takeRelay()), /All connections of this node are busy/);
  places.releaseRelay();
  assert.equal(places.takeRelay(), null);
});

test('a client that has gone before its stream is admitted takes no place', () => {
  const places = nodeWith({});
  assert.throws(() => places.addClient(new PassThrough().destroy()), /disconnected/);
  assert.equal(places.clients.size, 0);
});

test("other nodes' streams exceed the estimate of memory by no more than in 0.4.0", () => {
  const resources = { ...AMPLE, files: 65_536, memoryBytes: 2 * GiB };
  const places = nodeWith(resources);
  const counts = [addClients(places).count, addPeers(places).count];
  assert.deepEqual(counts, [16_384, released(resources, null).peers]);
});
