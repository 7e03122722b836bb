/** Appends at a fixed rate, to one conversation after the other, at one node after the other. */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { RetryingClient } from '../../test/support/retrying.ts';
import { messageJson, textOf } from '../load/text.ts';

/** Nodes that are too slow for the rate get no more than this. */
const UNDER_WAY_MAX = 64;

export interface MessageKey {
  readonly context: string;
  readonly seq: number;
}

interface Load {
  readonly ids: readonly string[];
  /** Appends a second. */
  readonly rate: number;
  readonly messageBytes: number;
}

/** A refused append ends the program. */
export function appendSteadily(urls: readonly string[], { ids, rate, messageBytes }: Load) {
  const clients = urls.map((_, first) => new RetryingClient(urls, first));
  const acknowledged: MessageKey[] = [];
  const underWay = new Set<Promise<unknown>>();
  const stopped = new AbortController();

  async function append(n: number): Promise<void> {
    const context = ids[n % ids.length] ?? '';
    const client = clients[n % clients.length] ?? assert.fail('no node');
    const body = `{"message":${messageJson(textOf(n, messageBytes))}}`;
    const key = { 'idempotency-key': `steady-${n}` };
    const answer = await client.send(`/v1/contexts/${context}/messages`, 'POST', body, key);
    assert.ok(answer.status < 300, answer.text);
    acknowledged.push({ context, seq: Number(answer.json['seq']) });
  }

  async function run(): Promise<void> {
    const start = performance.now();
    for (let n = 0; !stopped.signal.aborted; n++) {
      if (underWay.size >= UNDER_WAY_MAX) await Promise.race(underWay);
      const appended: Promise<unknown> = append(n).then(() => underWay.delete(appended));
      underWay.add(appended);
      const waitMs = start + ((n + 1) * 1000) / rate - performance.now();
      if (waitMs > 0) await delay(waitMs);
    }
    await Promise.all(underWay);
  }

  const running = run();
  async function stop(): Promise<void> {
    stopped.abort();
    await running;
  }
  return { acknowledged, stop };
}
