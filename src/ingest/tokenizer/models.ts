/**
 * Model names and the encoding that counts for each. A name that is not listed is a new model: it counts as its family, or else
 * with FALLBACK_ENCODING.
 */

export type EncodingName = 'o200k_base' | 'cl100k_base' | 'p50k_base' | 'p50k_edit' | 'r50k_base' | 'gpt2';

/** Not a setting: all nodes must count a context alike. */
const FALLBACK_ENCODING: EncodingName = 'o200k_base';

/** An encoding's own name works as a model too. */
const MODELS: Readonly<Record<EncodingName, readonly string[]>> = {
  o200k_base: ['o200k_base', 'gpt-5', 'gpt-4.1', 'gpt-4o', 'o1', 'o3', 'o4-mini'],
  cl100k_base: [
    'cl100k_base', 'gpt-3.5-turbo', 'gpt-35-turbo', 'gpt-4', 'text-embedding-ada-002', 'text-embedding-3-small', 'text-embedding-3-large',
  ],
  p50k_base: [
    'p50k_base', 'code-cushman-001', 'code-cushman-002', 'code-davinci-001', 'code-davinci-002', 'cushman-codex', 'davinci-codex',
    'davinci-002', 'text-davinci-002', 'text-davinci-003',
  ],
  p50k_edit: ['p50k_edit', 'code-davinci-edit-001', 'text-davinci-edit-001'],
  r50k_base: [
    'r50k_base', 'ada', 'babbage', 'babbage-002', 'curie', 'davinci', 'text-ada-001', 'text-babbage-001', 'text-curie-001', 'text-davinci-001',
    'code-search-ada-code-001', 'code-search-babbage-code-001', 'text-search-ada-doc-001', 'text-search-babbage-doc-001',
    'text-search-curie-doc-001', 'text-search-davinci-doc-001', 'text-similarity-ada-001', 'text-similarity-babbage-001',
    'text-similarity-curie-001', 'text-similarity-davinci-001',
  ],
  gpt2: ['gpt2'],
};

/** Dated and sized variants. */
const PREFIXES: readonly (readonly [string, EncodingName])[] = [
  ['gpt-5-', 'o200k_base'], ['gpt-4.5-', 'o200k_base'], ['gpt-4.1-', 'o200k_base'], ['gpt-4o-', 'o200k_base'], ['chatgpt-4o-', 'o200k_base'],
  ['o1-', 'o200k_base'], ['o3-', 'o200k_base'], ['o4-mini-', 'o200k_base'],
  ['gpt-4-', 'cl100k_base'], ['gpt-3.5-', 'cl100k_base'], ['gpt-35-turbo-', 'cl100k_base'],
];

/** The first match counts. */
const FAMILIES: readonly (readonly [RegExp, EncodingName])[] = [
  [/^(?:gpt-3\.?5|text-embedding-)/, 'cl100k_base'],
  [/^(?:gpt-|chatgpt-|codex-|o\d)/, 'o200k_base'],
];

const BY_MODEL: ReadonlyMap<string, EncodingName> = new Map(
  Object.entries(MODELS).flatMap(([encoding, models]) => models.map((model) => [model, encoding as EncodingName] as const)),
);

/** Names, and families of names such as `gpt-4o-…`. */
export const KNOWN_MODELS: readonly string[] = Object.freeze([...PREFIXES.map(([prefix]) => `${prefix}…`), ...BY_MODEL.keys()]);

/** No colon in a base: colons separate the fields of a fine-tuned model's name. */
const BASE_NAME = /^(?:([!-9;-~]+)|ft:([!-9;-~]+)(?::[!-~]*)?)$/;

/** A fine-tuned model (`ft:BASE:…`) is known if its base is. */
export function isKnownModel(model: string): boolean {
  const [, plain, tuned] = BASE_NAME.exec(model) ?? [];
  const base = plain ?? tuned ?? '';
  return BY_MODEL.has(base) || PREFIXES.some(([prefix]) => base.startsWith(prefix) && base !== prefix);
}

interface Tokenizer {
  readonly encoding: EncodingName;
  readonly source: 'listed' | 'family' | 'default';
}

/** Never fails. */
export function tokenizerOf(model: string): Tokenizer {
  // Gateways put a vendor before the name, as in openai/gpt-4.
  const name = model.toLowerCase().replace(/^[^:]*\//, '');
  const isListed = isKnownModel(model);
  const [base = ''] = (isListed ? model : name).replace(/^ft:/, '').split(':');
  const encoding = BY_MODEL.get(base) ?? PREFIXES.find(([prefix]) => base.startsWith(prefix))?.[1] ?? FAMILIES.find(([family]) => family.test(base))?.[1];
  if (encoding === undefined) return { encoding: FALLBACK_ENCODING, source: 'default' };
  return { encoding, source: isListed ? 'listed' : 'family' };
}

export function encodingOf(model: string): EncodingName {
  return tokenizerOf(model).encoding;
}
