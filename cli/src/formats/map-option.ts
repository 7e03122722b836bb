/** The value of `--map`: the fields of a row by their meaning. */
import { InvalidArgumentError } from 'commander';
import { CliError, ExitCode } from '../errors.ts';
import type { FieldMap } from './format.ts';

const KEYS = 'conversation role text question answer calls results system time messages rows'.split(
  ' ',
);

/** Adds the pairs of one option to those of earlier ones. */
export function parseMap(text: string, earlier: FieldMap = {}): FieldMap {
  const map: Record<string, string | undefined> = { ...earlier };
  // The name of a field may have a comma.
  for (const pair of text.split(/,(?=\s*\w+\s*=)/)) {
    const [, key = '', path = ''] = /^\s*(\w+)\s*=(.*)$/s.exec(pair) ?? [];
    if (!KEYS.includes(key) || path.trim() === '') {
      throw new InvalidArgumentError(
        `Write it like role=sender,text=body; the keys are ${KEYS.join(', ')}.`,
      );
    }
    if (key in map)
      throw new InvalidArgumentError(`It has "${key}" twice; join two texts as ${key}=A+B.`);
    map[key] = path.trim();
  }
  return map;
}

/** Refuses keys that do not belong together. */
export function checkMap({ role, text, question, answer, ...others }: FieldMap): void {
  const isPair = (question ?? answer) !== undefined;
  if (isPair && (role ?? text) !== undefined) {
    throw new CliError(
      ExitCode.usage,
      '--map takes role and text, or question and answer, but not both.',
    );
  }
  if ((role === undefined) !== (text === undefined)) {
    throw new CliError(ExitCode.usage, '--map needs both role and text.');
  }
  if (isPair || role !== undefined) return;
  const ofRow = others.time ?? others.system ?? others.calls ?? others.results;
  if (ofRow !== undefined || !(others.messages ?? others.rows)) {
    throw new CliError(ExitCode.usage, '--map needs role and text, or question and answer.');
  }
}
