/** `fastpaca audit verify`: checks the hash chains of audit trails (src/access/audit.ts). */
import { resolve } from 'node:path';
import { InvalidArgumentError, type Command } from 'commander';
import type { Chain, Checkpoint, Findings } from '../audit/chains.ts';
import { isJson } from '../connection.ts';
import { CliError, ExitCode } from '../errors.ts';
import { counted, oneLine, print, printJson } from '../terminal.ts';

const HELP = `
Keep each node's last line where its operators cannot change it, and pass it to a later run as
--expect. Only that shows a changed or removed end, or a chain that was computed again.

Examples:
  fastpaca audit verify /var/log/fastpaca/audit.jsonl*
  kubectl logs fastpaca-0 | fastpaca audit verify -`;

export function audit(program: Command): void {
  const command = program
    .command('audit')
    .description('verify the audit trail')
    .helpCommand(false)
    .command('verify')
    .summary('find changed, removed, inserted and reordered lines')
    .description('Find changed, removed, inserted and reordered audit lines. Needs no node.')
    .argument('<file...>', 'trails or logs in any order, also gzip; -: standard input')
    .option('--expect <node:n:hash>', 'a last line of an earlier run; repeatable', addCheckpoint)
    .addHelpText('after', HELP)
    .action(async (files: readonly string[], { expect = [] }: { expect?: Checkpoint[] }) => {
      const { Verifier } = await import('../audit/chains.ts');
      const verifier = new Verifier(expect);
      // Patterns of a shell may name a file twice.
      for (const file of new Map(files.map((each) => [resolve(each), each])).values()) {
        await verifier.read(file);
      }
      const nodes = verifier.finish();
      const { problems, notes, counts } = verifier;
      const ok = problems.count === 0;
      if (isJson(command)) {
        printJson({ ok, nodes, ...counts, problems: problems.listed, notes: notes.listed });
      } else {
        printFindings(problems, '');
        printFindings(notes, 'note: ');
        if (counts.other > 0) print(`note: skipped ${counted(counts.other, 'other line')}`);
        if (counts.unchained > 0) {
          print(`NOT verified: ${counted(counts.unchained, 'line')} without a chain`);
        }
        if (ok) printChains(nodes);
      }
      if (ok) return;
      const found = counted(problems.count, 'problem');
      throw new CliError(ExitCode.refused, `the audit trail is not verified: ${found}`);
    });
}

function addCheckpoint(text: string, earlier: readonly Checkpoint[] = []): Checkpoint[] {
  const [, node, n, sha256] = /^(.+):([1-9]\d{0,14}):([0-9a-f]{64})$/i.exec(text.trim()) ?? [];
  if (node === undefined || sha256 === undefined) {
    throw new InvalidArgumentError('Give it as an earlier run printed it: NODE:N:HASH.');
  }
  return [...earlier, { node, n: Number(n), sha256: sha256.toLowerCase() }];
}

function printFindings({ listed, count }: Findings, start: string): void {
  for (const { file, line, message } of listed) {
    print(oneLine(`${start}${file === null ? '' : `${file}, line ${line}: `}${message}`));
  }
  if (count > listed.length) print(`${start}and ${count - listed.length} more`);
}

function printChains(chains: readonly Chain[]): void {
  for (const { node, lines, first_n: first, n, sha256, time } of chains) {
    print(
      oneLine(`${node}: ${counted(lines, 'line')} verified, n=${first} to ${n}, until ${time}`),
    );
    print(`  last: ${node}:${n}:${sha256}`);
  }
}
