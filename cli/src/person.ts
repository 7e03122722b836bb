/** The filter `--user`: the conversations that a person owns or has written in. */
import { InvalidArgumentError, Option } from 'commander';
import { CliError, ExitCode } from './errors.ts';

interface PersonFilters {
  readonly user?: string | undefined;
  readonly metadata?: Readonly<Record<string, string>> | undefined;
}

export function userOption(): Option {
  const description = 'only those that this person owns or has written in';
  return new Option('--user <id>', description).argParser(oneUser);
}

/** An empty id, as of an unset variable, must not mean everybody. */
function oneUser(text: string, before: string | undefined): string {
  if (text === '') throw new InvalidArgumentError('It is empty.');
  if (before === undefined) return text;
  throw new InvalidArgumentError('It is given twice. Run the command once for each user.');
}

/** In erasures and exports, `--metadata user_id=ID` stands for `--user ID`. Throws CliError. */
export function asPerson({ user, metadata = {} }: PersonFilters): PersonFilters {
  const { user_id: named = user, ...others } = metadata;
  if (user !== undefined && named !== user) {
    throw new CliError(ExitCode.usage, '--user and --metadata name different users: pass one');
  }
  return { user: named, metadata: others };
}
