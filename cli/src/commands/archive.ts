/** `fastpaca archive`: says whether the archive matches the nodes, and adopts or detaches it. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import type { Client } from '../../../sdk/src/index.ts';
import {
  isRebuiltInPart,
  lostLines,
  statusLines,
  surplusLine,
  survey,
  type ArchiveStatus,
  type Survey,
} from '../archive-survey.ts';
import { authorize, isJson, printResult } from '../connection.ts';
import { CliError, ExitCode } from '../errors.ts';
import { note, print, printJson, warn } from '../terminal.ts';
import { assertConfirmed } from './rm.ts';

const POLL_MS = 250;
/** Polls for which a node may be starting, or a repair interrupted. */
const SETTLING_POLLS = 120;
/** Polls before `status` reports a node as starting: a sound one needs about a second. */
const STARTING_POLLS = 8;
/** Polls after which the command says what it waits for. */
const QUIET_POLLS = 40;
const PATH = '/cluster/archive';

export function archive(program: Command): void {
  const group = program
    .command('archive')
    .description('check the archive, or change to another one')
    .helpCommand(false);

  const status = group
    .command('status')
    .description('whether the archive matches the nodes, and which conversations are lost');
  status.action(() => showStatus(status));

  const adopt = group
    .command('adopt')
    .description('make the database of DATABASE_URL the archive, as it is')
    .option('-y, --yes', 'do not ask');
  adopt.action(() => adoptArchive(adopt));

  const detach = group
    .command('detach')
    .description('go on without an archive, once it is off on all nodes')
    .option('-y, --yes', 'do not ask');
  detach.action(() => detachArchive(detach));
}

async function showStatus(command: Command): Promise<void> {
  const { client } = await authorize(command);
  const status = await settledStatus(client, STARTING_POLLS);
  // The comparison reads every conversation, and may take long or fail.
  show(command, statusLines(status));
  const lost = isComparable(status) ? (await survey(client, 'losses')).lost : null;
  if (isJson(command)) printJson({ ...status, lost });
  else if (lost !== null) print(lostLines(lost, status).join('\n'));
  const isWell = ['ok', 'none'].includes(status.state) && lost?.length === 0;
  if (!isWell) process.exitCode = ExitCode.refused;
}

async function adoptArchive(command: Command): Promise<void> {
  const { client } = await authorize(command, { patient: true });
  const status = await settledStatus(client);
  if (!isComparable(status)) {
    throw refusal(
      `all nodes must reach the same database first.\n${statusLines(status).join('\n')}`,
    );
  }
  if (isOff(status)) {
    throw refusal(
      'there is no database to adopt: start all nodes with FASTPACA_ARCHIVER_ENABLED=true and DATABASE_URL',
    );
  }
  show(command, statusLines(status));
  const found = await survey(client, 'losses', 'surplus');
  const lines = [...lostLines(found.lost, status), surplusLine(found.surplus)];
  await ask(command, lines, 'Make this database the archive, for good?');
  await client.request({ method: 'POST', path: `${PATH}/adopt`, repeat: 'guarded' });
  const adopted = await untilRepaired(client);
  const text = ['The archive is adopted, and matches the nodes.', ...nextSteps(found)];
  printResult(command, { ...adopted, ...found }, text.join('\n'));
}

async function detachArchive(command: Command): Promise<void> {
  const { client } = await authorize(command, { patient: true });
  const status = await settledStatus(client);
  if (!isOff(status)) {
    throw refusal(
      'a node has its archive on: start all nodes with FASTPACA_ARCHIVER_ENABLED=false first',
    );
  }
  const found = await survey(client, 'losses');
  const lines = [
    ...lostLines(found.lost, status),
    'Erasures will no longer reach the former database.',
  ];
  await ask(command, lines, 'Go on without the archive, for good?');
  let cursor: string | undefined;
  do {
    const call = { method: 'POST', path: `${PATH}/detach`, query: { cursor } } as const;
    cursor = (await client.request<{ next_cursor: string | null }>(call)).next_cursor ?? undefined;
  } while (cursor !== undefined);
  const detached = await client.request<ArchiveStatus>({ path: PATH });
  const text = [
    'The cluster has no archive any more. Delete the former database, which erasures do not reach.',
    ...nextSteps(found),
  ];
  printResult(command, { ...detached, lost: found.lost }, text.join('\n'));
}

/** Whether the nodes reach one and the same database, or none has any. */
function isComparable({ state, nodes }: ArchiveStatus): boolean {
  if (state === 'differs') return false;
  return nodes.every((node) => node.state !== 'starting' && node.state !== 'unreachable');
}

function isOff(status: ArchiveStatus): boolean {
  return isComparable(status) && (status.state === 'off' || status.state === 'none');
}

function refusal(message: string): CliError {
  return new CliError(ExitCode.refused, message);
}

/** With --json, standard output has only the result. */
function show(command: Command, lines: readonly string[]): void {
  if (isJson(command)) warn(lines.join('\n'));
  else print(lines.join('\n'));
}

async function ask(command: Command, lines: readonly string[], question: string): Promise<void> {
  show(command, lines);
  if (command.opts<{ yes?: true }>().yes !== true) await assertConfirmed(command, question);
}

function nextSteps({ lost }: Survey): string[] {
  const shortened = lost.filter(isRebuiltInPart);
  const lines: string[] = [];
  if (shortened.length > 0) {
    const ids = shortened.map(({ id }) => JSON.stringify(id)).join(', ');
    lines.push(`Rebuilt with the losses above, and not listed again: ${ids}.`);
  }
  if (lost.some(({ recoverable }) => !recoverable)) {
    lines.push(
      "'fastpaca archive status' lists the lost conversations. What is left of them stays readable until you purge them, as a restore requires.",
    );
  }
  return lines;
}

/** Nodes that have just started watch their archive before they judge it. */
async function settledStatus(client: Client, pollsMax = SETTLING_POLLS): Promise<ArchiveStatus> {
  for (let polls = 1; ; polls++) {
    const status = await client.request<ArchiveStatus>({ path: PATH });
    if (status.state !== 'starting' || polls === pollsMax) return status;
    await sleep(POLL_MS);
  }
}

/** A repair has no time limit, because it reads every conversation. */
async function untilRepaired(client: Client): Promise<ArchiveStatus> {
  for (let polls = 1, otherPolls = 0; ; polls++) {
    const status = await client.request<ArchiveStatus>({ path: PATH });
    if (status.state === 'ok') return status;
    otherPolls = status.state === 'repairing' ? 0 : otherPolls + 1;
    if (otherPolls === SETTLING_POLLS) throw refusal(`the repair has stopped: ${status.message}`);
    if (polls === QUIET_POLLS)
      note('waiting for the repair; the nodes go on with it if you interrupt this command');
    await sleep(POLL_MS);
  }
}
