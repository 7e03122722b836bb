/** Windows as real chat templates and Mistral's validator take them. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { test } from 'node:test';
import { dialectOf, NO_DIALECT, type Dialect } from '../../../src/messages/dialects.ts';
import { ROOT } from '../../support/programs.ts';
import { marksOf, messagesOf, sampleWindows } from './chats.ts';
import { refusalsOfMistral } from './mistral.ts';
import { modelFile, python } from './python.ts';

const SEED = 41;
const WINDOWS = 150;

interface Verdict {
  readonly judged: number;
  /** Features that the template refuses or loses in a plain chat. */
  readonly lacks: readonly string[];
  readonly fault: string | null;
}

/** The dialect that the model's name selects, or `strict` as the docs advise. */
function dialectFor(file: string): Dialect {
  const dialect = dialectOf(basename(file, '.jinja'));
  return dialect.name === 'none' ? dialectOf('', 'strict') : dialect;
}

test('no chat template refuses a window of its dialect, or loses a text of it', async () => {
  const folder = modelFile('templates');
  const files = readdirSync(folder).map((name) => join(folder, name));
  const windows = await sampleWindows(WINDOWS, SEED, 3);
  const requests: Record<string, unknown[][]> = {};
  const runOf = (file: string, dialect: Dialect): string[] => {
    const key = JSON.stringify(dialect);
    requests[key] ??= windows.map((window) => messagesOf(window, dialect));
    return [file, key];
  };
  const runs = files.flatMap((file) => [runOf(file, dialectFor(file)), runOf(file, NO_DIALECT)]);
  const marks = windows.map(marksOf);
  const verdicts = await python<Verdict[]>(['render_templates.py'], { runs, requests, marks });
  const verdictOf = (run: number): Verdict => verdicts[run] ?? assert.fail(`no verdict ${run}`);
  const templates = files.map((file, i) => ({
    name: basename(file),
    dialect: dialectFor(file).name,
    ...verdictOf(2 * i),
    without: verdictOf(2 * i + 1).fault,
  }));
  const chats = templates.filter(({ lacks }) => !lacks.includes('chat'));

  assert.deepEqual(
    chats.flatMap(({ name, dialect, fault }) =>
      fault === null ? [] : `${name} (${dialect}) ${fault}`,
    ),
    [],
  );
  assert.ok(chats.length >= 60);
  assert.deepEqual(
    chats.filter(({ judged }) => judged < WINDOWS / 10),
    [],
  );
  const counts = {
    'Chat templates': chats.length,
    'Fail without a dialect': chats.filter(({ without }) => without !== null).length,
    'Fail with their dialect': 0,
    'Take no system prompt, even in a plain chat': chats.filter(({ lacks }) =>
      lacks.includes('system'),
    ).length,
    'Take no tool calls, even in a plain chat': chats.filter(({ lacks }) => lacks.includes('tools'))
      .length,
  };
  assert.ok(counts['Fail without a dialect'] >= 10, 'the check can fail');
  const page = readFileSync(join(ROOT, 'test/providers/own-models/README.md'), 'utf8');
  const table = Object.entries(counts)
    .map(([name, count]) => `| ${name} | ${count} |`)
    .join('\n');
  assert.ok(page.includes(table), `test/providers/own-models/README.md lacks:\n${table}`);
});

test('mistral-common accepts windows of the dialect mistral, and not of none', async () => {
  assert.deepEqual((await refusalsOfMistral(300, SEED)).slice(0, 3), []);
  assert.ok((await refusalsOfMistral(40, SEED, 'none')).length >= 10);
});
