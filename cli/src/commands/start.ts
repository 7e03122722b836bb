/** `fastpaca start`: runs a node, or a cluster, in the current folder. */
import type { Command } from 'commander';
import { isJson } from '../connection.ts';
import { passedOptions, passOptions, runServer } from '../server.ts';

export function start(program: Command): void {
  const command = program.command('start').description('run a store in this folder');
  passOptions(command).action(() => {
    const args = passedOptions(command);
    const others = args.filter((arg) => arg !== '--cluster');
    if (others.length < args.length) return runServer('cluster', others);
    if (args.includes('--help') || args.includes('-h')) return runServer('node', ['--help-start']);
    const isPretty = process.stdout.isTTY && !isJson(command);
    return runServer('node', isPretty ? ['--pretty', ...args] : args);
  });
}
