/** The times and limits that the manual names, on clocks that the tests move. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HOST_DEFAULTS } from '../../raft/options.ts';
import { stopServing } from '../../src/cluster/graceful-stop.ts';
import { DISK_SAMPLE_MS } from '../../src/cluster/restart-and-disk-advice.ts';
import { SYNC_BYTES_MAX } from '../../src/ingest/ingest.ts';
import { STOP_MS } from '../../src/lifecycle.ts';

test('failover, stop, disk samples and worker threads have their documented limits', () => {
  const { linkDownSpreadTicks, electionTicks, silenceTicks } = HOST_DEFAULTS;
  assert.deepEqual([linkDownSpreadTicks, electionTicks, silenceTicks], [6, 12, 32]);
  assert.deepEqual([STOP_MS, DISK_SAMPLE_MS, SYNC_BYTES_MAX], [10_000, 3_600_000, 10_240]);
});

test('a stop hands over, then finishes requests, and waits for neither beyond its time', async (t) => {
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const stepsOf = async (ledUntil: number, busyUntil: number): Promise<number[]> => {
    const steps: number[] = [];
    const note = (): void => void steps.push(now);
    now = 0;
    await stopServing({
      isAlone: false,
      announce: note,
      handOver: () => Number((now += 1000) < ledUntil),
      closeListener: note,
      finishAnswers: async () => undefined,
      isBusy: () => (now += steps.length === 3 ? 1000 : 0) < busyUntil,
      answerWaiting: note,
    });
    return [...steps, now];
  };
  assert.deepEqual(await stepsOf(2000, 4000), [0, 2000, 4000, 5000]);
  assert.deepEqual(await stepsOf(60_000, 60_000), [0, 3000, 6000, 7000]);
});
