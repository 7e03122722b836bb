/** The commands of the documents and of Helm's notes, run as written but for images and the upstream. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../../support/programs.ts';
import type { Kubernetes } from './kubernetes.ts';

export const CHART = 'helm/README.md';
export const BACKUP = 'docs/backup.md';
export const OFF_SITE = 'docs/off-site.md';

const read = (page: string): string => readFileSync(join(ROOT, page), 'utf8');

/** Code blocks, and whole commands between backticks. */
function codeIn(text: string): string[] {
  const found = text.matchAll(/^```\w+\n(.*?)\n```|`((?:helm|kubectl) [^`\n]* --[^`\n]+)`/gms);
  return [...found].map(([, block, inline]) => block ?? inline ?? '');
}

/** The first piece of code under a heading that contains a text. */
export function code(page: string, heading: string, text = ''): string {
  const sections = read(page).split(/^##+ |^# (?=[A-Z])/m);
  const section = sections.find((it) => it.startsWith(`${heading}\n`)) ?? '';
  const found = codeIn(section).find((it) => it.includes(text));
  return found ?? assert.fail(`${page} has no code with '${text}' under '${heading}'`);
}

/** DNS names that the chart's page asks for, for the release fastpaca. */
export function certificateNames(): string[] {
  const [table = ''] = /^\| Names \|.*?\n\n/ms.exec(read(CHART)) ?? [];
  return [...table.matchAll(/`(.+?)`/g)].map(([, name = '']) => name);
}

export class Documents {
  private readonly kube: Kubernetes;
  private readonly lines = new Set<string>();

  constructor(kube: Kubernetes) {
    this.kube = kube;
  }

  withImage(text: string, tag = 'current'): string {
    const { images } = this.kube;
    return text
      .replaceAll(/image\.tag=[\w.]+/g, `image.tag=${tag}`)
      .replaceAll('registry.example.com/context-store:VERSION', `${images}:${tag}`)
      .replaceAll('=registry.example.com/context-store', `=${images},image.tag=${tag}`);
  }

  /** `values`: further options for `helm install` and `helm upgrade`. */
  paste(commands: string, { tag = 'current', values = '' } = {}): Promise<string> {
    for (const line of commands.split('\n')) this.lines.add(line);
    const script = commands.replaceAll(/^helm (?:install|upgrade) .*/gm, (line) =>
      `${line} ${values}`.trim(),
    );
    return this.kube.shell(this.withImage(script, tag));
  }

  /** Runs the commands of the notes in Helm's output, and checks that they reached the cluster. */
  async pasteNotes(output: string): Promise<void> {
    const [, notes = ''] = output.split(/^NOTES:$/m);
    const commands = notes.match(/(?<=^ {2})(kubectl|helm|export|curl) .*/gm) ?? [];
    const printed = await this.kube.shell(commands.join('\n'));
    assert.match(printed, /"nodes":\[.*"fastpaca-0"/, 'the notes do not show the cluster');
  }

  /** Commands of the chart's page that nothing has run. */
  remaining(): string[] {
    const lines = codeIn(read(CHART)).flatMap((it) => it.split('\n'));
    return lines.filter((line) => /^(helm|kubectl) /.test(line) && !this.lines.has(line));
  }
}
