/**
 * Checks of progress while a fault lasts that leaves all nodes connected. They make two passes over
 * all groups. The cluster settles in the first pass, and must keep its leaders in the second.
 */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { GROUP_COUNT } from '../../../src/base/constants.ts';
import { groupOf } from '../../../src/base/context-id.ts';
import { call, type Answer, type ClusterView, type NodeProcess } from '../../support/processes.ts';
import { PASSING_STATUSES } from '../client.ts';
import type { Site } from '../site.ts';

/** A pass spreads its writes over this time, so that they are a light load. */
const PASS_MS = 30_000;
/** Bound of all waits together. It is below PATIENCE_MS, so that a violation names its cause. */
const FAULT_MS_MAX = 150_000;
const POLL_MS = 500;
/** Not all: leaders may still return to a node that lagged in an earlier fault. */
const LED_SHARE_MIN = 0.9;

/** The only slow node. */
interface Laggard {
  readonly node: NodeProcess;
  readonly cause: 'disk' | 'link';
}

type Member = ClusterView['nodes'][number] & { lag: { state: string; cause: string } | null };

interface View {
  readonly nodes: readonly Member[];
  readonly groups: ClusterView['groups'];
}

/** `fault` describes the fault in a violation. */
export function checkProgress(site: Site, fault: string, laggard: Laggard | null): Promise<void> {
  return new ProgressCheck(site, fault, laggard).run();
}

function contextIn(group: number): string {
  for (let i = 0; ; i++) if (groupOf(`progress-${i}`) === group) return `progress-${i}`;
}

class ProgressCheck {
  readonly #site: Site;
  readonly #fault: string;
  readonly #laggard: Laggard | null;
  readonly #deadline = performance.now() + FAULT_MS_MAX;
  /** The latest view of each node but the laggard. */
  #views: View[] = [];
  /** Groups in all views since the cluster settled, and those of them that had a sound leader. */
  #samples = { all: 0, led: 0 };
  #lastRefusal = 'none';
  #isOver = false;

  constructor(site: Site, fault: string, laggard: Laggard | null) {
    this.#site = site;
    this.#fault = fault;
    this.#laggard = laggard;
  }

  async run(): Promise<void> {
    const { journal } = this.#site;
    const observing = journal.watch(this.#observe());
    await this.#pass(0);
    await this.#awaitLaggardNamed();
    this.#samples = { all: 0, led: 0 };
    await this.#pass(1);
    this.#isOver = true;
    await observing;

    const { all, led } = this.#samples;
    const result = `with ${this.#fault}, ${led} of ${all} sampled groups had a sound leader`;
    journal.note(`PROGRESS ${result}`);
    assert.ok(led >= all * LED_SHARE_MIN, `leaders are not kept: ${result}`);
  }

  /** Each group commits a write at one node, and serves it at the next. All then have leaders. */
  async #pass(offset: number): Promise<void> {
    const { journal } = this.#site;
    const probes = Array.from({ length: GROUP_COUNT }, async (_, group) => {
      await journal.sleep((group * PASS_MS) / GROUP_COUNT);
      await this.#probe(group, offset);
    });
    await Promise.all(probes);
    await this.#until('a sound leader in every group', () => {
      return this.#views.length > 0 && this.#views.every((view) => this.#unled(view) === 0);
    });
    journal.count('every group has a leader');
  }

  async #probe(group: number, offset: number): Promise<void> {
    const { cluster, nodes, journal } = this.#site;
    const writer = cluster.node((group + offset) % nodes.length);
    const reader = cluster.node((group + offset + 1) % nodes.length);
    const path = `/v1/contexts/${contextIn(group)}`;
    // New metadata raises the revision.
    const settings = { metadata: { probe: randomUUID() } };
    const written = await this.#send(`a write to group ${group} at ${writer.name}`, () =>
      call(writer.url + path, 'PUT', settings),
    );
    const what = `read of group ${group} at ${reader.name}`;
    const read = await this.#send(`a ${what}`, () => call(reader.url + path));
    const isCurrent =
      Number(read.json['config_revision']) >= Number(written.json['config_revision']);
    assert.ok(isCurrent, `stale ${what}: ${read.text} after ${written.text}`);
    journal.count('group commits and is read');
  }

  /** Repeats the request at the same node until it succeeds. */
  async #send(what: string, attempt: () => Promise<Answer>): Promise<Answer> {
    const { journal } = this.#site;
    for (; ; await journal.sleep(POLL_MS)) {
      const answer = await journal.track(what, attempt()).catch((error: Error) => error);
      if (answer instanceof Error) {
        this.#lastRefusal = `${what}: ${answer.cause ?? answer}`;
      } else {
        if (answer.status < 300) return answer;
        this.#lastRefusal = `${what}: ${answer.status} ${answer.text}`;
        assert.ok(PASSING_STATUSES.includes(answer.status), `wrong status of ${this.#lastRefusal}`);
      }
      journal.note(`PROBE ${this.#lastRefusal}`);
      journal.count('probe repeated');
      this.#checkDeadline(what);
    }
  }

  async #awaitLaggardNamed(): Promise<void> {
    if (this.#laggard === null) return;
    const { node, cause } = this.#laggard;
    const isNamed = ({ nodes }: View): boolean => {
      const lag = nodes.find(({ id }) => id === node.name)?.lag;
      return lag?.state === 'lagging' && lag.cause === cause;
    };
    await this.#until(`the others to report that ${node.name} lags by its ${cause}`, () =>
      this.#views.every(isNamed),
    );
    this.#site.journal.count('slow node is reported');
  }

  /** Samples the leaders, and checks that the laggard is ready. */
  async #observe(): Promise<void> {
    const { nodes, journal } = this.#site;
    const laggard = this.#laggard?.node;
    const viewAt = async ({ url }: NodeProcess): Promise<View> =>
      JSON.parse((await call(`${url}/v1/cluster`)).text);
    for (; !this.#isOver; await journal.sleep(POLL_MS)) {
      this.#views = await Promise.all(nodes.filter((node) => node !== laggard).map(viewAt));
      for (const view of this.#views) {
        this.#samples.all += view.groups.length;
        this.#samples.led += view.groups.length - this.#unled(view);
      }
      journal.note(`LEADERS ${this.#state()}`);
      if (laggard === undefined) continue;
      const { status, text } = await laggard.readiness();
      assert.ok(status === 200, `${laggard.name} is not ready with ${this.#fault}: ${text}`);
    }
  }

  /** Number of groups that have no leader, or are led by the laggard. */
  #unled({ groups }: View): number {
    const laggard = this.#laggard?.node.name;
    return groups.filter(({ leader }) => leader === null || leader === laggard).length;
  }

  /** For each view: the leaders and the lag of each node. */
  #state(): string {
    const describe = ({ id, leaders, lag }: Member): string =>
      `${id} leads ${leaders}${lag ? ` (${lag.state}, ${lag.cause})` : ''}`;
    return this.#views.map(({ nodes }) => nodes.map(describe).join(', ')).join(' | ');
  }

  async #until(what: string, condition: () => boolean): Promise<void> {
    for (; !condition(); await this.#site.journal.sleep(POLL_MS)) this.#checkDeadline(what);
  }

  #checkDeadline(what: string): void {
    if (performance.now() < this.#deadline) return;
    const state = `Views: ${this.#state()}\nLast refusal: ${this.#lastRefusal}`;
    assert.fail(`no progress with ${this.#fault}: timed out waiting for ${what}\n${state}`);
  }
}
