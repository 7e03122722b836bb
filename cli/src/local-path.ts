/** Parser of arguments that name a file or folder of this machine. */
import { remoteProblem } from '../../src/base/local-paths.ts';
import { CliError, ExitCode } from './errors.ts';

export function localPath(name: string): (path: string) => string {
  return (path) => {
    const problem = remoteProblem(name, path);
    if (problem !== null) throw new CliError(ExitCode.usage, problem);
    return path;
  };
}
