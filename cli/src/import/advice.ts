/** Tries a guessed `--map` on the file before a refusal offers it. */
import { shellWord } from '../../../src/base/shell-word.ts';
import { CliError } from '../errors.ts';
import { Refusal, UnknownRole, type FieldMap, type ReadOptions } from '../formats/index.ts';

/** Each role that the advice translates costs one more trial. */
const ROLES_MAX = 6;

/** The sentence that offers the map, with the roles that it needs or the fault that remains. */
export async function adviceOf(
  map: FieldMap,
  options: ReadOptions,
  read: (options: ReadOptions) => Promise<void>,
): Promise<string> {
  const pairs = Object.entries(map).filter(([, path]) => path !== undefined);
  let flags = `--map ${shellWord(pairs.map((pair) => pair.join('=')).join(','))}`;
  const role = new Map(options.role);
  for (let added = 0; ; added++) {
    try {
      await read({ ...options, map, role });
      return `If these fields are right, pass ${flags} to read it.`;
    } catch (error) {
      if (!(error instanceof Refusal || error instanceof CliError)) throw error;
      const guess = error instanceof UnknownRole ? error.guess : undefined;
      if (guess === undefined || added === ROLES_MAX) {
        return `${flags} may name its fields, but is not enough: ${error.message}`;
      }
      role.set(guess.name, guess.role);
      flags += ` --role ${shellWord(`${guess.name}=${guess.role}`)}`;
    }
  }
}
