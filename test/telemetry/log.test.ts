/** Log lines: JSON with a type, the node's name, and nothing of the lines before them. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { createLogger } from '../../src/telemetry/log.ts';

function captured(): { raw: string[]; lines: () => Record<string, unknown>[]; write: (line: string) => void } {
  const raw: string[] = [];
  return { raw, lines: () => raw.map((line) => JSON.parse(line) as Record<string, unknown>), write: (line) => void raw.push(line) };
}

describe('the log', () => {
  test('a line carries its own fields and none of an earlier one', () => {
    const sink = captured();
    const logger = createLogger({ level: 'info', node: 'n1' }, sink);
    logger.info({ type: 'first', only_here: 1 }, 'one');
    logger.setNode('n1');
    logger.warn({ type: 'second' }, 'two');
    const [first, second] = sink.lines();
    assert.equal(first?.['only_here'], 1);
    assert.equal(sink.raw[1]?.match(/"node":/g)?.length, 1);
    assert.deepEqual(Object.keys(second ?? {}).sort(), ['level', 'message', 'node', 'time', 'type']);
    assert.deepEqual([second?.['level'], second?.['node'], second?.['type'], second?.['message']], ['warn', 'n1', 'second', 'two']);
  });

  test('a name learned later is on the lines from then on', () => {
    const sink = captured();
    const logger = createLogger({ level: 'info', node: null }, sink);
    logger.info({ type: 'before' }, 'before');
    logger.setNode('minted');
    logger.info({ type: 'after' }, 'after');
    assert.deepEqual(sink.lines().map((line) => line['node']), [undefined, 'minted']);
  });

  test('repeated lines are written once, then with their count', (t) => {
    t.mock.timers.enable({ apis: ['setInterval'] });
    const sink = captured();
    const logger = createLogger({ level: 'info', node: 'n1' }, sink);
    const shown = (): unknown[] => sink.lines().map(({ context_id, repeated }) => [context_id, repeated]);
    for (let i = 1; i <= 1000; i++) logger.warn({ type: 'slow_append', context_id: i }, 'an append was slow');
    assert.deepEqual(shown(), [[1, undefined]]);
    t.mock.timers.tick(9999);
    assert.equal(shown().length, 1);
    t.mock.timers.tick(1);
    assert.deepEqual(shown(), [[1, undefined], [1000, 999]]);
    t.mock.timers.tick(10_000);
    logger.warn({ type: 'slow_append', context_id: 'later' }, 'an append was slow');
    assert.deepEqual(shown().slice(2), [['later', undefined]]);
  });

  test('what differs is written at once, after the count of what it follows', (t) => {
    t.mock.timers.enable({ apis: ['setInterval'] });
    const sink = captured();
    const logger = createLogger({ level: 'info', node: 'n1' }, sink);
    for (const message of ['refused', 'refused', 'refused', 'up']) for (const peer of ['n2', 'n3']) logger.info({ type: 'peer', peer }, message);
    assert.deepEqual(
      sink.lines().map(({ peer, message, repeated }) => [peer, message, repeated]),
      [['n2', 'refused', undefined], ['n3', 'refused', undefined], ['n2', 'refused', 2], ['n2', 'up', undefined], ['n3', 'refused', 2], ['n3', 'up', undefined]],
    );
    for (const text of ['one', 'another']) logger.error({ type: 'request_failed', err: new Error(text) }, 'a request failed');
    assert.equal(sink.lines().length, 8);
    assert.match(JSON.stringify(sink.lines()[7]?.['err']), /"stack":"Error: another/);
  });
});

test('each lost context has a line of its own', () => {
  const sink = captured();
  const logger = createLogger({ level: 'info', node: 'n1' }, sink);
  for (const id of ['a', 'b', 'c', 'a']) logger.error({ type: 'context_lost', context_id: id }, 'lost');
  assert.deepEqual(sink.lines().map((line) => line['context_id']), ['a', 'b', 'c']);
});
