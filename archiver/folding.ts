/**
 * The SQL function `fastpaca_folded`: the rule of src/messages/folding.ts, with spaces in place of
 * punctuation and symbols. It brings its own tables, because those of Postgres depend on the locale.
 *
 * They come from the Unicode version of the node that migrates. Messages and queries pass through
 * the same function, so other nodes need not have that version.
 */
import { folded, INVISIBLE, MARK, MARK_RUN } from '../src/messages/folding.ts';

const SEPARATOR = String.raw`[\p{P}\p{S}\p{Z}\p{Cc}]`;
/** Beyond ASCII, without surrogates, private use and the planes of ideographs. */
const BLOCKS = [
  [0x80, 0xd7ff],
  [0xf900, 0x1ffff],
  [0xe0000, 0xe0fff],
] as const;

/** Not a constant, because it takes a tenth of a second. */
export function foldingFunction(): string {
  const blocks = BLOCKS.map(([first, last]) =>
    Array.from({ length: last - first + 1 }, (_, i) => String.fromCodePoint(first + i)).join(''),
  );
  const cased = blocks.join('').match(/\p{Changes_When_Casemapped}/gu) ?? [];
  const cases = cased
    .map((letter) => [letter, folded(letter).toLowerCase()] as const)
    .filter(([letter, lower]) => letter !== lower && letter === letter.normalize('NFKC'));
  return `
CREATE OR REPLACE FUNCTION fastpaca_folded(content text) RETURNS text LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE AS $$
BEGIN
  IF octet_length(content) = length(content) THEN RETURN lower(content COLLATE "C"); END IF;
  content := regexp_replace(content, '${classOf(INVISIBLE, blocks)}+', '', 'g');
  content := regexp_replace(content, '${classOf(MARK, blocks)}{${MARK_RUN}}', '', 'g');
  IF content IS NOT NFKC NORMALIZED THEN content := normalize(content, NFKC); END IF;
  content := lower(regexp_replace(content, '${classOf(SEPARATOR, blocks)}+', ' ', 'g') COLLATE "C");
  IF content ~ '[${cases.map(([letter]) => letter).join('')}]' THEN
    SELECT string_agg(coalesce('${JSON.stringify(Object.fromEntries(cases))}'::jsonb ->> letter, letter), '')
    INTO content FROM unnest(string_to_array(content, NULL)) AS letter;
  END IF;
  content := replace(content, 'i' || chr(775), 'i');
  RETURN CASE WHEN content IS NORMALIZED THEN content ELSE normalize(content) END;
END $$;
COMMENT ON FUNCTION fastpaca_folded IS 'One spelling for all encodings and cases of a word'`;
}

/** The characters that match `pattern`, as a class for the regular expressions of Postgres. */
function classOf(pattern: string, blocks: readonly string[]): string {
  const runs = blocks.flatMap((block) => block.match(new RegExp(`(?:${pattern})+`, 'gu')) ?? []);
  const ranges = runs.map((run) => `${escaped(run)}-${escaped(Array.from(run).at(-1) ?? run)}`);
  return `[${ranges.join('')}]`;
}

function escaped(character: string): string {
  return `\\U${character.codePointAt(0)?.toString(16).padStart(8, '0')}`;
}
