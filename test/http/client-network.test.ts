/** Which addresses count as one client. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { networkOf } from '../../src/http/client-network.ts';

for (const [ip, network] of Object.entries({
  '192.0.2.7': '192.0.2.7',
  '::ffff:192.0.2.7': '192.0.2.7',
  '2001:DB8:0:1:2:3:4:5': '2001:db8:0:1::',
  'fe80::1%eth0.7': 'fe80::',
  '64:ff9b::192.0.2.7': '64:ff9b::',
  '::1': '::',
  Unknown: 'unknown',
})) {
  test(`${ip} counts as ${network}`, () => assert.equal(networkOf(ip), network));
}
