/** The bound on bodies that wait for a model. Each body has one byte, and its client is its first letter. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { WaitingBodies } from '../../src/http/hooks/waiting-bodies.ts';

test('the client that holds the most loses its oldest body', () => {
  const bodies = new WaitingBodies(3);
  const dropped: string[] = [];
  for (const name of ['a1', 'b1', 'b2', 'b3', 'c1'])
    bodies.keep({}, { client: name.charAt(0), bytes: 1, drop: () => dropped.push(name) });
  assert.deepEqual(dropped, ['b1', 'b2']);
});

test('a body that is being sent stays, and a further one finds no space until it ends', () => {
  const bodies = new WaitingBodies(1);
  const unsent = { client: 'a', bytes: 1, drop: null };
  const first = {};
  assert.deepEqual([bodies.keep(first, unsent), bodies.keep({}, unsent)], [true, false]);
  bodies.delete(first);
  assert.equal(bodies.keep({}, unsent), true);
});
