/**
 * The image and the chart on a real Kubernetes, through an operator's work, while a client writes.
 * Arguments select steps by name. Timings are printed, and never judged. CONTRIBUTING.md has the
 * variables for an existing cluster.
 */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { ARCHIVE_STEPS, TLS_STEP } from './archive-steps.ts';
import { Documents } from './documents.ts';
import { KUBECTL, Kubernetes } from './kubernetes.ts';
import { installStep, MEMBER_STEPS, SINGLE_STEP } from './member-steps.ts';
import { Release, type Step } from './release.ts';

const FAULTS_SHOWN = 10;
const FIGURES = ['Calls', 'Longest stall', 'Longest delay of a stream', 'Answers', 'Interrupted'];
const NO_FIGURES = FIGURES.map(() => '');
const COLUMNS = ['Step', ...FIGURES, 'Duration'];

const names = new Set(process.argv.slice(2));
const isWhole = names.size === 0;
/** Each list shares one installation, which its first step makes. */
const RELEASES: Readonly<Record<string, readonly Step[]>> = {
  'a release of three members': [installStep(isWhole || names.has('upgrade')), ...MEMBER_STEPS],
  'a release with TLS': [TLS_STEP, ...ARCHIVE_STEPS],
  'a release of one member': [SINGLE_STEP],
};
const known = Object.values(RELEASES).flatMap((steps) => steps.map(({ name }) => name));
for (const name of names) {
  assert.ok(known.includes(name), `there is no step ${name}. The steps: ${known.join(' ')}`);
}

/** The named steps, and those that they need. */
function chosen(steps: readonly Step[]): Step[] {
  const wanted = new Set(names);
  for (const { name, needs } of steps.toReversed()) {
    if (!wanted.has(name)) continue;
    for (const other of [needs, steps[0]?.name]) if (other !== undefined) wanted.add(other);
  }
  return steps.filter(({ name }) => isWhole || wanted.has(name));
}

const seconds = (ms: number, digits = 1): string => `${(ms / 1000).toFixed(digits)} s`;
const row = (cells: readonly unknown[]): string => `| ${cells.join(' | ')} |`;

describe('the deployment on Kubernetes', () => {
  const kube = new Kubernetes();
  const documents = new Documents(kube);
  const table = [row(COLUMNS), '|---|--:|--:|--:|--:|--:|--:|'];
  const deleteNamespace = () => kube.shell('kubectl delete namespace chat --ignore-not-found');
  let isStarted = false;
  let hasFailed = false;

  /** Runs a step under load, then checks what the load saw. Returns the load's faults. */
  async function measure(step: Step, release: Release): Promise<readonly string[]> {
    kube.record('commands', `\n# ${step.title}\n`);
    const began = performance.now();
    if (!step.isOutage) await release.load?.order('start');
    await step.run(release);
    const duration = seconds(performance.now() - began, 0);
    if (release.load === null) {
      table.push(row([step.title, ...NO_FIGURES, duration]));
      return [];
    }
    await release.load.order('start');
    release.report = await release.load.order('check');
    kube.record('load', `${step.name}: ${JSON.stringify(release.report)}\n`);
    const { calls, stall, streamDelayMs, chats } = release.report;
    const interruptions = step.isAbrupt ? [] : chats.interruptions;
    const faults = [...release.report.faults, ...chats.faults, ...interruptions];
    const title = faults.length > 0 ? `${step.title}: **${faults.length} faults**` : step.title;
    const appends = [calls, seconds(stall.ms), seconds(streamDelayMs)];
    table.push(row([title, ...appends, chats.answers, chats.interruptions.length, duration]));
    return faults;
  }

  async function recordState(step: Step): Promise<void> {
    hasFailed = true;
    const commands = ['get pods,pvc --output wide', 'get events', 'describe pods'];
    commands.push('exec service/fastpaca -- fastpaca cluster status');
    const script = commands.map((it) => `timeout 30 ${KUBECTL} ${it} || true`).join('\n');
    await kube.shell(`exec > after-${step.name}.log 2>&1\n${script}`);
  }

  before(async () => {
    console.log(`Commands and logs go to ${kube.dir}`);
    process.once('exit', () => kube.close());
    for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
    await kube.start();
    isStarted = true;
  });

  after(async () => {
    console.log(`\n${table.join('\n')}\n`);
    try {
      if (isStarted) await deleteNamespace();
    } finally {
      kube.close();
    }
    if (hasFailed || process.env['TEST_KUBE_KEEP_LOGS']) console.log(`The logs are in ${kube.dir}`);
    else rmSync(kube.dir, { recursive: true, force: true });
  });

  for (const [subject, steps] of Object.entries(RELEASES)) {
    const release = new Release(kube, documents);
    /** A step that broke off leaves the release in an unknown state. */
    let broken: Step | null = null;
    for (const step of chosen(steps)) {
      test(`${subject}: ${step.name}`, async () => {
        assert.ok(broken === null, `not run, because the step ${broken?.name} broke off`);
        if (step === steps[0]) await deleteNamespace();
        const faults = await measure(step, release).catch(async (error: unknown) => {
          broken = step;
          table.push(row([`${step.title}: **broke off**`, ...NO_FIGURES, '']));
          await recordState(step);
          throw error;
        });
        if (faults.length === 0) return;
        await recordState(step);
        assert.fail(`${faults.length} faults:\n${faults.slice(0, FAULTS_SHOWN).join('\n')}`);
      });
    }
  }

  if (isWhole) {
    test("the steps run every command of the chart's page", () => {
      assert.deepEqual(documents.remaining(), []);
    });
  }
});
