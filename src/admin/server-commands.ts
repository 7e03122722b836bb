/** Command line of the server, and its commands that run without a node. */
import { parseArgs } from 'node:util';
import { PROGRAM_VERSION } from '../base/constants.ts';
import { RestoreError } from '../base/errors.ts';
import { remoteProblem } from '../base/local-paths.ts';
import { ConfigError, loadConfig } from '../config/config.ts';
import type { Environment } from '../config/environment.ts';
import { describeSettings, takeSettings, type Settings } from '../config/setting-options.ts';

type Invocation =
  | { readonly do: 'print'; readonly text: string }
  | { readonly do: 'start' | 'check'; readonly dotenv: boolean; readonly settings: Settings; readonly warnings: readonly string[]; readonly pretty: boolean }
  | { readonly do: 'restore'; readonly from: string; readonly dotenv: boolean; readonly settings: Settings }
  | { readonly do: 'trial'; readonly from: string }
  | { readonly do: 'refuse'; readonly reason: string };

const USAGE = `Usage: node src/main.ts [--dotenv] [settings] [--check | --restore FROM | --help | --version]

Starts one node of Fastpaca Context Store. It is configured by environment variables;
fastpaca.example.env lists them all.

  --dotenv   also read .env of the working directory, as npm start does; the environment wins
  --pretty   print addresses and problems as text instead of a log of JSON lines
  --check    validate the configuration, the data directory and the TLS files, and print
             one line for each problem that would prevent a start; exit with 0 or 1
  --restore FROM
             make a new cluster with this node as its only member; other nodes join with
             empty directories. FROM is a backup, which fills the data directory, or the
             data directory of a lost cluster, which is changed: docs/backup.md
  --trial    with --restore: only try a backup, in a temporary folder and without settings
  --help     print this
  --version  print the version
`;

const START_USAGE = `Usage: fastpaca start [--cluster | --check | --restore FROM] [settings]

Run a store with its console in this folder, until Ctrl-C.

  --cluster       run three nodes; 'fastpaca cluster start --help' has more
  --check         only report what would prevent the start
  --restore FROM  only make a new cluster from a backup or a data directory
  --upstream URL  the model server of gateway and summaries; short for --upstream-url
  --anthropic URL the model server for Anthropic's API; short for --anthropic-url
  --embedding-model NAME
                  recall by meaning; the model gets all messages, and the archive needs pgvector
  --json          log JSON lines; the default without a terminal
  --pretty        print addresses and problems as text; the default on a terminal
`;

export function readArguments(argv: readonly string[]): Invocation {
  try {
    const { settings, others, warnings } = takeSettings(argv);
    const { values } = parseArgs({
      args: others,
      strict: true,
      options: {
        dotenv: { type: 'boolean' },
        pretty: { type: 'boolean' },
        check: { type: 'boolean' },
        restore: { type: 'string' },
        trial: { type: 'boolean' },
        help: { type: 'boolean', short: 'h' },
        'help-start': { type: 'boolean' },
        version: { type: 'boolean' },
      },
    });
    if (values.help === true) return { do: 'print', text: `${USAGE}\n${describeSettings()}` };
    if (values['help-start'] === true) return { do: 'print', text: `${START_USAGE}\n${describeSettings()}` };
    if (values.version === true) return { do: 'print', text: `fastpaca ${PROGRAM_VERSION}\n` };
    const dotenv = values.dotenv === true;
    if (values.restore !== undefined) {
      if (values.check === true || values.restore === '') return { do: 'refuse', reason: '--restore takes one directory and no other option; --help lists the options' };
      const remote = remoteProblem('the folder to restore', values.restore);
      if (remote !== null) return { do: 'refuse', reason: remote };
      if (values.trial !== true) return { do: 'restore', from: values.restore, dotenv, settings };
      return Object.keys(settings).length === 0 ? { do: 'trial', from: values.restore } : { do: 'refuse', reason: '--trial takes no settings; TMPDIR chooses its disk' };
    }
    if (values.trial === true) return { do: 'refuse', reason: '--trial needs --restore FOLDER' };
    return { do: values.check === true ? 'check' : 'start', dotenv, settings, warnings, pretty: values.pretty === true };
  } catch (error) {
    // The first sentence of parseArgs says what is wrong.
    const reason = error instanceof Error ? (error.message.split(/\. |\n/)[0] ?? '') : String(error);
    return { do: 'refuse', reason: `${reason}; --help lists the options` };
  }
}

export interface CommandResult {
  readonly out: string;
  readonly err: string;
  /** Exit code. */
  readonly code: number;
}

export async function checkCommand(environment: Environment): Promise<CommandResult> {
  const { checkStart } = await import('./check.ts');
  const { problems, notes } = await checkStart(environment);
  const out = notes.map((note) => `note: ${note}\n`).join('');
  return { out: problems.length === 0 ? `${out}ok\n` : out, err: problems.map((problem) => `fastpaca: ${problem}\n`).join(''), code: problems.length === 0 ? 0 : 1 };
}

/** `from`: a backup, or a data directory. Only a backup needs the configuration of a node. */
export async function restoreCommand(from: string, env: Readonly<Record<string, string | undefined>>): Promise<CommandResult> {
  const [{ restoreDirectory }, { isBackup }, { restoreBackup }, { report, reportBackup }] = await Promise.all([import('./restore.ts'), import('./backup-folder.ts'), import('./restore-backup.ts'), import('./report.ts')]);
  try {
    return { out: isBackup(from) ? reportBackup(await restoreBackup(from, loadConfig(env))) : report(await restoreDirectory(from)), err: '', code: 0 };
  } catch (error) {
    if (!(error instanceof RestoreError || error instanceof ConfigError)) throw error;
    return { out: '', err: `fastpaca: ${error.message}\n`, code: 1 };
  }
}

/** Fails for a backup that lacks messages. */
export async function trialCommand(from: string, atExit: (cleanUp: () => void) => void): Promise<CommandResult> {
  const [{ tryBackup }, { isComplete, reportTrial }] = await Promise.all([import('./restore-trial.ts'), import('./report.ts')]);
  try {
    const restored = await tryBackup(from, atExit);
    return { out: reportTrial(restored), err: '', code: isComplete(restored) ? 0 : 1 };
  } catch (error) {
    if (!(error instanceof RestoreError)) throw error;
    return { out: '', err: `fastpaca: ${error.message}\n`, code: 1 };
  }
}
