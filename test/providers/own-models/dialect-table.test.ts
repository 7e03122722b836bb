/** The table of dialects in docs/frameworks/own-models.md says what the source does. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { dialectOf, DIALECTS } from '../../../src/messages/dialects.ts';

const WORDS: Readonly<Record<string, string>> = {
  hasTemplate: 'template',
  answersResults: 'answered results',
  alternates: 'in turn',
  hasOneCall: 'one call',
};

test('docs/frameworks/own-models.md lists every dialect with its traits, and a model that selects it', () => {
  const page = readFileSync(
    new URL('../../../docs/frameworks/own-models.md', import.meta.url),
    'utf8',
  );
  const rows = [...page.matchAll(/^\| `([a-z-]+)` \| (?:`(.+)` )?\| ?(.*?) \|$/gm)];
  assert.deepEqual(
    rows.map(([, name]) => name),
    DIALECTS,
  );
  for (const [, listed, model, words] of rows) {
    const {
      name,
      isTextOnly: _,
      ...traits
    } = model === undefined ? dialectOf('', listed) : dialectOf(model);
    const known = Object.entries(traits).map(
      ([trait, value]) => WORDS[trait] ?? `${trait}: ${value}`,
    );
    assert.deepEqual([listed, words], [name, known.join(', ')]);
  }
  const others =
    /^The dialect `open` is used for (.*?)\./m.exec(page)?.[1] ?? assert.fail('no families');
  for (const family of others.split(/, | and /))
    assert.equal(dialectOf(`${family}-4`).name, 'open', family);
});
