/** The address at which peers reach a node. No packet is sent. */
import assert from 'node:assert/strict';
import { Socket } from 'node:dgram';
import { test } from 'node:test';
import { ownAddress } from '../../src/transport/index.ts';

test('it is the advertised address, else the listening one, else that towards the seeds', async (t) => {
  t.mock.method(Socket.prototype, 'connect', function (this: Socket) {
    setImmediate(() => this.emit('connect'));
  });
  t.mock.method(Socket.prototype, 'address', () => ({ address: '127.0.0.8' }));
  const node = { advertise: null, host: '::1', port: 7, clusterSeeds: ['127.0.0.9:7'] };
  assert.equal(await ownAddress({ ...node, advertise: 'a:1' }), 'a:1');
  assert.equal(await ownAddress(node), '[::1]:7');
  for (const host of ['0.0.0.0', '::']) {
    assert.equal(await ownAddress({ ...node, host }), '127.0.0.8:7');
  }
});
