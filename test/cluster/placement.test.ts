/** Placement and the topology table: the same answer on every node, evenly spread, and changed only on the epoch it was seen at. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  balancedLeaders,
  Rendezvous,
  spreadLeaders,
  successorRank,
  topologyVoterCount,
} from '../../src/cluster/placement.ts';
import { decodeTopology, decodeTopologyCommand } from '../../src/cluster/topology-machine.ts';
import {
  applyTopology,
  foundingConf,
  foundingTopology,
  placedOn,
  type Topology,
  type TopologyCommand,
} from '../../src/cluster/topology.ts';
import { encodeDocument } from '../../src/transport/documents.ts';
import { GROUP_COUNT, TOPOLOGY_GROUP } from '../../src/base/constants.ts';
import { groupOf } from '../../src/base/context-id.ts';

function founded(size: number): Topology {
  const members = Array.from({ length: size }, (_, i) => ({
    name: `node-${i + 1}`,
    storeId: `store-${i + 1}`,
    address: `10.0.0.${i + 1}:4000`,
  }));
  return foundingTopology({ clusterId: 'cluster', members, mintedKey: '00' });
}

function counts(names: readonly string[]): number[] {
  const found = new Map<string, number>();
  for (const name of names) found.set(name, (found.get(name) ?? 0) + 1);
  return [...found.values()];
}

describe('placement', () => {
  it("a context's group is the CRC-32 of its id's UTF-8 modulo 256, for ever", () => {
    const ids = ['c', 'chat-1', 'ü', '会話', ' ', 'x'.repeat(256)];
    assert.deepEqual(ids.map(groupOf), ids.map(crc));
    // The check value of CRC-32/ISO-HDLC is cbf43926.
    assert.equal(groupOf('123456789'), 0x26);
  });

  it('rendezvous moves only what the new node takes', () => {
    const rendezvous = new Rendezvous();
    const hosts = (names: readonly string[], group: number): string[] =>
      rendezvous
        .order(
          names.map((name) => ({ name })),
          group,
        )
        .slice(0, 3);
    const names = ['a', 'b', 'c', 'd', 'e'];
    for (let group = 0; group < 64; group++) {
      const before = hosts(names, group);
      assert.deepEqual(
        hosts([...names].reverse(), group),
        before,
        'the order of the names says nothing',
      );
      const after = hosts([...names, 'f'], group);
      assert.deepEqual(
        after.filter((name) => name !== 'f'),
        before.slice(0, after.includes('f') ? 2 : 3),
      );
    }
  });

  for (const size of [1, 2, 3, 4, 5, 9]) {
    it(`${size} nodes: replicas and leaders are spread, every leader hosts its group`, () => {
      const { groups } = founded(size);
      assert.equal(groups.length, GROUP_COUNT + 1);
      const data = groups.slice(0, GROUP_COUNT);
      for (const [group, { replicas, preferred, nextReplica }] of groups.entries()) {
        assert.equal(replicas.length, group === TOPOLOGY_GROUP ? size : Math.min(3, size));
        assert.equal(new Set(replicas.map(({ node }) => node)).size, replicas.length);
        assert.deepEqual(
          replicas.map(({ id }) => id),
          replicas.map((_, i) => i + 1),
        );
        assert.equal(nextReplica, replicas.length + 1);
        assert.ok(replicas.some(({ node, voter }) => node === preferred && voter));
      }
      const leaders = counts(groups.map(({ preferred }) => preferred));
      assert.equal(leaders.length, size);
      assert.ok(Math.max(...leaders) - Math.min(...leaders) <= Math.max(2, size), `${leaders}`);
      const hosted = counts(data.flatMap(({ replicas }) => replicas.map(({ node }) => node)));
      assert.ok(Math.max(...hosted) < Math.min(...hosted) * 1.6, `${hosted}`);
    });
  }

  it('the topology group has 1, 2, 3, 3, 5, 5 voters, everyone else learns', () => {
    assert.deepEqual([1, 2, 3, 4, 5, 9].map(topologyVoterCount), [1, 2, 3, 3, 5, 5]);
    const placement = founded(9).groups[TOPOLOGY_GROUP];
    assert.ok(placement !== undefined);
    const { voters, learners } = foundingConf(placement);
    assert.deepEqual([voters.length, learners.length], [5, 4]);
  });

  it('hosts are ordered by the SHA-256 of name/group, highest first, in every release', () => {
    const sites = ['a', 'b', 'c', 'd', 'e'].map((name) => ({ name }));
    assert.deepEqual(
      [0, 1, 255].map((group) => new Rendezvous().order(sites, group).join('')),
      ['cabed', 'cbdae', 'dcabe'],
    );
  });

  it('the first hosts are in different zones, and a node without one is its own', () => {
    const sites = [
      ...['x1', 'x2', 'x3'].map((name) => ({ name, zone: 'x' })),
      { name: 'x' },
      { name: 'y' },
    ];
    for (let group = 0; group < 16; group++) {
      const hosts = new Rendezvous().order(sites, group).slice(0, 3);
      assert.ok(hosts.includes('x') && hosts.includes('y'), `${hosts}`);
    }
  });

  it('leaders move only from a node that cannot lead, or to even out a difference of two', () => {
    const moves = (preferred: string, hosts: string[], isEven: boolean): string =>
      balancedLeaders(
        preferred.split(''),
        hosts.map((nodes) => nodes.split('')),
        isEven,
      )
        .map(({ group, node }) => `${group}${node}`)
        .join();
    assert.equal(moves('axx', ['ab', 'ab', ''], false), '1b');
    assert.equal(moves('aa', ['a', 'ab'], false), '');
    assert.equal(moves('aa', ['a', 'ab'], true), '1b');
    assert.equal(moves('aab', ['ab', 'ab', 'ab'], true), '');
    assert.equal(moves('aab', ['a', 'ab', 'bc'], true), '1b,2c');
  });

  it('leaders go to the host with the fewest', () => {
    assert.deepEqual(
      spreadLeaders([
        ['a', 'b'],
        ['a', 'b'],
        ['a', 'c'],
        ['b', 'c'],
      ]),
      ['a', 'b', 'c', 'b'],
    );
    assert.deepEqual(
      spreadLeaders([
        ['a', 'b'],
        ['a', 'b'],
      ]),
      ['a', 'b'],
    );
  });

  it('each heir has one place in the line, and the first place goes round with the group', () => {
    const hosts = ['c', 'a', 'b'];
    for (let group = 0; group < 6; group++)
      assert.deepEqual(
        ['b', 'c'].map((node) => successorRank(hosts, group, 'a', node)).sort(),
        [0, 1],
      );
    assert.notEqual(successorRank(hosts, 0, 'a', 'b'), successorRank(hosts, 1, 'a', 'b'));
    assert.equal(successorRank(hosts, 5, 'a', 'stranger'), 2);
  });
});

describe('topology', () => {
  it('survives its row', () => {
    const topology = founded(5);
    assert.deepEqual(decodeTopology(encodeDocument(topology)), topology);
    for (const row of ['{}', 'null', '{"epoch":1,"groups":[]}'])
      assert.throws(() => decodeTopology(Buffer.from(row)), row);
  });

  it('refuses what was decided on an older table, and leaves it as it was', () => {
    const first = founded(3);
    const { topology: second, reply } = applyTopology(first, {
      type: 'coordinator',
      ifEpoch: 1,
      name: 'node-2',
    });
    assert.deepEqual(reply, { ok: true, epoch: 2 });
    assert.equal(second.coordinator, 'node-2');
    for (const command of [
      { type: 'coordinator', ifEpoch: 1, name: 'node-3' },
      {
        type: 'place',
        ifEpoch: 1,
        moves: [],
        roles: [],
        preferred: [{ group: 0, node: 'node-1' }],
      },
    ] as const) {
      const outcome = applyTopology(second, command);
      assert.deepEqual(outcome.reply, { ok: false, code: 'stale_epoch' });
      assert.equal(outcome.topology, second);
    }
  });

  it('takes no coordinator, address or leader that is none of its members', () => {
    const topology = founded(5);
    const refused: [TopologyCommand, string][] = [
      [{ type: 'coordinator', ifEpoch: 1, name: 'node-6' }, 'unknown_node'],
      [{ type: 'moved', name: 'node-6', storeId: 'store-6', address: 'x:1' }, 'unknown_node'],
      [{ type: 'moved', name: 'node-1', storeId: 'another disk', address: 'x:1' }, 'unknown_node'],
      // node-1 hosts not every group of a cluster of five.
      [
        {
          type: 'place',
          ifEpoch: 1,
          moves: [],
          roles: [],
          preferred: topology.groups.map((_, group) => ({ group, node: 'node-1' })),
        },
        'invalid_command',
      ],
    ];
    for (const [command, code] of refused)
      assert.deepEqual(applyTopology(topology, command), { topology, reply: { ok: false, code } });
  });

  it('an address changes without outdating placement decisions', () => {
    const { topology } = applyTopology(founded(3), {
      type: 'moved',
      name: 'node-2',
      storeId: 'store-2',
      address: 'x:1',
    });
    assert.equal(topology.epoch, 1);
    assert.deepEqual(
      topology.nodes.map(({ address }) => address),
      ['10.0.0.1:4000', 'x:1', '10.0.0.3:4000'],
    );
  });

  it('reads its own commands and nothing else', () => {
    const commands: TopologyCommand[] = [
      { type: 'coordinator', ifEpoch: 3, name: 'a' },
      { type: 'moved', name: 'a', storeId: 's', address: 'x:1' },
      { type: 'join', replaces: null, name: 'a', storeId: 's', address: 'x:1' },
      { type: 'drain', name: 'a', drain: true },
      { type: 'remove', name: 'a', lost: false },
      {
        type: 'place',
        ifEpoch: 3,
        moves: [
          { group: 1, remove: 2, add: null },
          { group: 1, remove: null, add: 'a' },
        ],
        roles: [{ id: 4, voter: true }],
        preferred: [{ group: 0, node: 'a' }],
      },
      { type: 'settled', groups: [{ group: 1, members: [{ id: 4, voter: true }], gone: [1, 2] }] },
    ];
    for (const command of commands)
      assert.deepEqual(decodeTopologyCommand(encodeDocument(command)), command);
    const strange = [
      '',
      '{',
      'null',
      '7',
      '{}',
      '{"type":"raze"}',
      '{"type":"coordinator","name":"a"}',
      '{"type":"address","name":"a"}',
      '{"type":"place","ifEpoch":1,"moves":[],"roles":[],"preferred":["a"]}',
      '{"type":"place","ifEpoch":1,"moves":[{"group":1}],"roles":[],"preferred":[]}',
      '{"type":"settled","groups":[{"group":1,"members":[],"gone":["1"]}]}',
      '{"type":"drain","name":"a"}',
    ];
    for (const text of strange) assert.equal(decodeTopologyCommand(Buffer.from(text)), null, text);
  });

  it('knows which replica a node has', () => {
    const topology = founded(5);
    for (const [group, { replicas }] of topology.groups.entries()) {
      for (const { name } of topology.nodes)
        assert.equal(
          placedOn(topology, group, name)?.id,
          replicas.find(({ node }) => node === name)?.id,
        );
    }
    assert.equal(placedOn(topology, 999, 'node-1')?.id, undefined);
  });
});

/** Bit by bit, by the definition. */
function crc(id: string): number {
  let value = 0xffffffff;
  for (const byte of Buffer.from(id)) {
    value ^= byte;
    for (let bit = 0; bit < 8; bit++)
      value = (value & 1) === 1 ? (value >>> 1) ^ 0xedb88320 : value >>> 1;
  }
  return ((value ^ 0xffffffff) >>> 0) % 256;
}
