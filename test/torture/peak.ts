/** The fault `peak`: appends without retries, at a rate that rises until the nodes refuse some. */
import { AssertionError } from 'node:assert';
import { randomUUID } from 'node:crypto';
import { request } from 'undici';
import { History } from '../support/history.ts';
import { call, type Answer } from '../support/processes.ts';
import { createContexts } from '../support/retrying.ts';
import { PASSING_STATUSES } from './client.ts';
import type { Site } from './site.ts';

const CONTEXTS = 16;
const STEP_MS = 100;
/** The capacity depends on the machine, so each step sends more appends than the last. */
const STEP_APPENDS = { first: 100, more: 4 };
/** Each takes a connection. At this bound, further appends are left out. */
const UNANSWERED_MAX = 4000;
/** A few refusals could be those of a short stall. */
const REFUSALS_MIN = 100;

/** The load goes on until `meanwhile` has ended, which begins when the nodes refuse appends. */
export async function playPeak(site: Site, meanwhile: () => Promise<void>): Promise<void> {
  const { cluster, nodes, journal } = site;
  // The ids of an earlier peak are purged, and stay reserved.
  const prefix = `peak-${randomUUID()}`;
  const contexts = await createContexts(cluster.node(0).url, prefix, CONTEXTS);
  let refusals = 0;
  const history = new History(contexts, async (url, _method, body) => {
    const answer = await post(url, body);
    const { error, outcome } = answer.json;
    if (error === 'overloaded' && outcome === 'not_applied') refusals++;
    return answer;
  });
  const isRefusing = (): boolean => refusals >= REFUSALS_MIN;
  let sent = 0;
  let isOver = false;
  const state = () => `${sent} sent, ${history.acknowledged()} acknowledged, ${refusals} refused`;

  async function load(): Promise<void> {
    for (let appends = STEP_APPENDS.first; !isOver; await journal.sleep(STEP_MS)) {
      const last = Math.min(sent + appends, history.appends + UNANSWERED_MAX);
      for (; sent < last; sent++) {
        const { url } = cluster.node(sent % nodes.length);
        void journal.watch(history.append(url, contexts[sent % CONTEXTS] as string));
      }
      if (!isRefusing()) appends += STEP_APPENDS.more;
    }
  }

  void journal.watch(load());
  await journal.until('the nodes to refuse appends', isRefusing, state);
  journal.note(`REFUSING after ${state()}`);
  await meanwhile();
  isOver = true;
  const ended = performance.now();
  await journal.until('the appends of the peak to end', () => history.appends === sent, state);
  journal.note(`PEAK ${state()}`);

  await site.recovered();
  journal.measure('recovery', ended);
  for (const { name, url } of nodes) {
    await journal.until(`${name} to serve the logs of the peak`, () => checkLogs(history, url));
  }
  journal.count('append of a peak is there once', history.acknowledged());
  journal.count('refused append is absent', refusals);
  await Promise.all(contexts.map((id) => purge(site, id)));
}

/** Cheaper than `fetch`, since this process also relays the nodes' traffic. */
async function post(url: string, body: unknown): Promise<Answer> {
  const headers = { 'content-type': 'application/json' };
  const answer = await request(url, { method: 'POST', headers, body: JSON.stringify(body) });
  const text = await answer.body.text();
  return { status: answer.statusCode, headers: new Headers(), text, json: JSON.parse(text) };
}

/** Returns false if the node cannot serve a log yet. */
async function checkLogs(history: History, url: string): Promise<boolean> {
  try {
    await history.check(url);
    return true;
  } catch (error) {
    const isStatus = error instanceof AssertionError && error.expected === 200;
    if (isStatus && PASSING_STATUSES.includes(Number(error.actual))) return false;
    throw error;
  }
}

/** Keeps a round's data bounded, however many peaks it has. */
function purge({ cluster, journal }: Site, id: string): Promise<void> {
  const url = `${cluster.node(0).url}/v1/contexts/${id}?purge=true`;
  return journal.until(
    `the purge of ${id}`,
    async () => (await call(url, 'DELETE')).status === 204,
  );
}
