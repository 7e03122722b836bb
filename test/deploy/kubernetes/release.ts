/** One installation of the chart with its load, and the form of the steps that act on it. */
import assert from 'node:assert/strict';
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../../support/programs.ts';
import type { Documents } from './documents.ts';
import type { Kubernetes } from './kubernetes.ts';
import type { Report } from './load.ts';
import { LoadPod } from './pods.ts';

export interface Step {
  /** Selects the step on the command line. */
  readonly name: string;
  readonly title: string;
  /** Earlier step without which it cannot run. */
  readonly needs?: string;
  /** The members stop, so the load pauses. */
  readonly isOutage?: true;
  /** A member ends without a stop, so the answers that it streams may break. */
  readonly isAbrupt?: true;
  run(release: Release): Promise<void>;
}

interface Node {
  readonly metadata: { readonly name: string };
  readonly spec: { readonly taints?: readonly unknown[] };
}

export class Release {
  readonly kube: Kubernetes;
  readonly documents: Documents;
  load: LoadPod | null = null;
  /** Result of the last check. */
  report: Report | null = null;
  private loadMachine = '';

  constructor(kube: Kubernetes, documents: Documents) {
    this.kube = kube;
    this.documents = documents;
  }

  /** Puts a checkout's chart at ./helm. */
  useChart(checkout = ROOT): void {
    const chart = join(this.kube.dir, 'helm');
    rmSync(chart, { recursive: true, force: true });
    cpSync(join(checkout, 'helm'), chart, { recursive: true });
  }

  /** Starts the load, if possible on a machine without a member. */
  async startLoad({ isTls = false } = {}): Promise<void> {
    const list = await this.kube.shell('kubectl get nodes --output json', { isQuiet: true });
    const nodes: Node[] = JSON.parse(list).items;
    const names = nodes.filter(({ spec }) => !spec.taints?.length).map((it) => it.metadata.name);
    const taken = (await this.kube.members()).map(({ spec }) => spec.nodeName);
    this.loadMachine = names.find((name) => !taken.includes(name)) ?? names[0] ?? '';
    this.load = await LoadPod.start(this.kube, this.loadMachine, isTls);
  }

  /**
   * The last member that does not share the load's machine. A rollout restarts the first one last,
   * which leaves it without streams.
   */
  async victim(except = ''): Promise<{ pod: string; machine: string }> {
    const found = (await this.kube.members()).findLast(
      ({ metadata, spec }) => metadata.name !== except && spec.nodeName !== this.loadMachine,
    );
    assert.ok(found?.spec.nodeName, 'every member is on the machine of the load');
    return { pod: found.metadata.name, machine: found.spec.nodeName };
  }

  /** Waits for more calls of the load, so that a state lasts long enough to be tried. */
  async keepWriting(): Promise<void> {
    await this.load?.order('continue');
  }
}
