/** One round: starts a site, runs clients and faults side by side, and compares all at the end. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Dice } from '../providers/simulation/dice.ts';
import { History } from '../support/history.ts';
import type { NodeProcess } from '../support/processes.ts';
import { PREVIOUS_RELEASE, releasedServer } from '../support/released.ts';
import { createContexts } from '../support/retrying.ts';
import {
  awaitArchiveJobs,
  awaitComparisons,
  awaitErasures,
  checkArchive,
  checkReplicas,
  checkStorage,
  checkSummary,
  readsOf,
} from './checks.ts';
import { Client } from './client.ts';
import { checkDeletedRows } from './deleted-rows.ts';
import { awaitVectors, checkVectors } from './embeddings.ts';
import { restoreBesideErasures } from './erasures/restores.ts';
import { faultsFor, injectFaults, type Fault } from './faults.ts';
import { FeedReader } from './feed-reader.ts';
import { changeEveryWay } from './feed-workload.ts';
import { AppProgram } from './gateway/app-program.ts';
import { serveUsers } from './gateway/app-workload.ts';
import { converse, STYLES } from './gateway/chat-workload.ts';
import { eraseFamilies } from './erasures/families.ts';
import { Program } from './gateway/program.ts';
import { PATIENCE_MS, type Event } from './journal.ts';
import { LOST_TIME_STEPS, writeInLostTime } from './lost-time.ts';
import { passagesIn } from './model.ts';
import { createSite, type Site } from './site.ts';
import { USERS, write } from './workload.ts';
import { Writer } from './writer.ts';

const TENANTS = ['acme', 'globex'];
/** A replica or disk that differs, is damaged or went back is rebuilt, which would hide it. */
const DAMAGE = /^.*"type":"(state_mismatch|damage|set_aside|archive_incomplete)".*$/m;

const EXTRA_MINUTES = 20;

/** With `awaits`, it goes on for up to EXTRA_MINUTES, until these and every fault have occurred. */
type Round = { seed: number; minutes: number; faults: Fault[]; awaits?: readonly Event[] };

/** Reads at one node without retries, so that a node that is cut off is asked all the time. */
async function read(node: NodeProcess, writer: Writer, dice: Dice): Promise<void> {
  if (writer.followers.size === 0) return;
  const chat = dice.pick([...writer.followers.keys()]);
  const [[event, path, shows], from] = [dice.pick(Object.values(readsOf(chat))), chat.floor];
  const answer = await writer.ask(node, ['GET', path]);
  if (typeof answer === 'boolean') return;
  chat.judge(from, answer, (state) => shows(answer.json, state));
  writer.journal.count(event);
  if (passagesIn(answer.json) !== undefined) writer.journal.count('recalled passages');
}

async function checkFiles(site: Site): Promise<void> {
  await checkStorage(site);
  await checkVectors(site);
  for (const node of site.nodes) {
    const log = await node.log();
    const [line] = DAMAGE.exec(log) ?? [];
    assert.ok(line === undefined, `${node.name} has lost or damaged data: ${line}`);
    if (!log.includes('"type":"archive_rolled_back"')) continue;
    // After a switchover, a node may read from the former primary while that lags.
    const hasFailedOver = ['failover', 'late-address'].some((kind) =>
      site.journal.faults.has(kind),
    );
    assert.ok(hasFailedOver, `false alarm: ${node.name} reports a rollback before any failover`);
    site.journal.count('rollback in a log');
  }
}

async function compareAtEnd(writer: Writer): Promise<void> {
  for (const [chat, follower] of writer.followers) {
    await awaitErasures(writer, chat);
    await Promise.all([
      checkReplicas(writer, chat),
      checkArchive(writer, chat),
      checkSummary(writer, chat),
      follower.caughtUp(),
    ]);
  }
  const { json } = await writer.send(['GET', `/v1/contexts?metadata.user_id=${writer.user}`], 200);
  const listed = (json['contexts'] as { id: string }[]).map(({ id }) => id);
  assert.deepEqual(listed, [...writer.followers.keys()].map(({ id }) => id).sort());
  writer.journal.count('listing');
}

/** Starts the reader of a tenant's feed. That of the first tenant reads only pages. */
function followFeed(feed: FeedReader, writers: Writer[], isOver: () => boolean): Promise<void> {
  feed.hasStreams = feed.tenant !== TENANTS[0];
  for (const writer of writers.filter(({ tenant }) => tenant === feed.tenant)) {
    writer.feed = feed;
    feed.names.add(writer.user);
  }
  void feed.journal.watch(feed.run(isOver));
  return changeEveryWay(feed, isOver);
}

async function run(site: Site, { seed, minutes, faults, awaits }: Round): Promise<void> {
  const { journal, nodes } = site;
  const main = faults.includes('upgrade') ? releasedServer(PREVIOUS_RELEASE) : undefined;
  for (const node of nodes) site.start(node, main);
  await site.recovered();

  // Each actor has its own dice, so that the faults do not depend on the timing of the clients.
  let [actors, isOver] = [0, false];
  const newDice = (): Dice => new Dice(seed * 1000 + ++actors);
  const writers = TENANTS.flatMap((tenant) =>
    USERS.map((user) => Object.assign(new Writer(site, tenant, newDice()), { user })),
  );
  const inLostTime = Object.entries(faults.includes('failover') ? LOST_TIME_STEPS : {}).map(
    ([user, step]) => ({
      writer: Object.assign(new Writer(site, 'acme', newDice()), { user }),
      step,
    }),
  );
  // All nodes append to these at once, without keys and retries.
  const contended = await createContexts(site.cluster.node(0).url, 'contended', 4);
  const history = new History(contended);
  const contend = async ({ url }: NodeProcess, dice: Dice): Promise<void> => {
    await history.append(url, dice.pick(contended));
    await history.read(url, dice.pick(contended));
    assert.ok(history.staleReads.length === 0, `stale, lost or wrong: ${history.staleReads[0]}`);
    journal.counts.set('contended append', history.acknowledged());
  };
  const end = performance.now() + minutes * 60_000;
  const isDue = (): boolean => {
    // On slow disks, a short round may end before any conversation has cooled.
    const lacksReturn = journal.missing.includes('cold conversation returns');
    if (lacksReturn && performance.now() < end + PATIENCE_MS) return false;
    const open = journal.missing.filter(
      (event) => !/^(replica|listing|job|deleted rows|recall by meaning)/.test(event),
    );
    const isOpen = open.some((event) => awaits?.includes(event));
    const isWhole = !isOpen && faults.every((kind) => journal.faults.has(kind));
    return performance.now() > end + (isWhole || !awaits ? 0 : EXTRA_MINUTES * 60_000);
  };
  const repeat = async (ms: number, step: (dice: Dice) => Promise<unknown>): Promise<void> => {
    for (const dice = newDice(); !isOver; await journal.sleep(ms)) await step(dice);
  };
  // Reads queue at a silent node, which answers them when others have replaced it as leader.
  const reader = (node: NodeProcess) =>
    repeat(60, (dice) => {
      const reading = journal.watch(read(node, dice.pick(writers), dice));
      return Promise.race([reading, journal.sleep(250)]);
    });
  const actions = [
    injectFaults(site, faults, newDice(), isDue).then(() => (isOver = true)),
    ...writers.map((writer) => write(writer, () => isOver)),
    ...inLostTime.map(({ writer, step }) => writeInLostTime(writer, step, () => isOver)),
    ...nodes.map((node) => repeat(250, (dice) => contend(node, dice))),
    ...nodes.map(reader),
    repeat(5000, () => checkFiles(site)),
    ...STYLES.map((style, i) => {
      const program = new Program(site, `program-${i + 1}`, newDice());
      return converse(program, style, () => isOver);
    }),
    serveUsers(new AppProgram(site, 'application', newDice()), () => isOver),
  ];
  const everybody = [...writers, ...inLostTime.map(({ writer }) => writer)];
  const feeds = TENANTS.map((tenant) => new FeedReader(site, tenant, newDice()));
  await Promise.all([
    ...actions,
    ...feeds.map((feed) => followFeed(feed, everybody, () => isOver)),
    eraseFamilies(new AppProgram(site, 'families', newDice()), () => isOver),
    restoreBesideErasures(new Client(site, 'restores', newDice()), () => isOver),
  ]);

  for (const writer of everybody) await compareAtEnd(writer);
  await Promise.all(feeds.map((feed) => feed.compareWithListing()));
  await checkDeletedRows(site);
  await awaitVectors(site, seed);
  await awaitComparisons(site);
  await checkFiles(site);
  await awaitArchiveJobs(site);
  for (const { url } of nodes) await history.check(url);
  const hasReturned = !journal.missing.includes('cold conversation returns');
  assert.ok(hasReturned, 'no conversation has become cold and returned; is the round too short?');
}

export async function runRound(round: Round, signal: AbortSignal) {
  const [{ seed, minutes, faults }, began] = [round, performance.now()];
  const site = await createSite(3 + (seed % 3), seed, faults.includes('embeddings'));
  const { journal, nodes, cluster } = site;
  signal.addEventListener('abort', () => journal.fail('the round was interrupted'));
  const running = run(site, { ...round, faults: faultsFor(nodes.length, faults) });
  await Promise.race([once(journal.ended.signal, 'abort'), journal.watch(running)]);
  await site.close();
  const kept = `Logs, disks and history.log are in ${cluster.dir}`;
  const report = [
    `Seed ${seed}: ${nodes.length} nodes for ${Math.round((performance.now() - began) / 1000)} s.`,
    journal.report(),
    `Did not occur: ${journal.missing.join(', ') || 'nothing'}.`,
    journal.violation === null ? 'No violation.' : `VIOLATION: ${journal.violation}\n${kept}`,
    `Repeat: npm run torture -- --minutes ${minutes} --seed ${seed} --faults ${faults.join()}`,
  ];
  return { journal, report: report.join('\n\n') };
}
