/** Recorded model calls. The server reads a provider's usage; this file reads flat counts. */
import { Fields, filtered, idOf, isJson, isScalar, isText, objectIn } from './fields.ts';
import { plainName, unpacked, type Json } from './fields.ts';
import type { Entry, RecordedUsage } from './format.ts';

export const UNBILLED = 'fields with tokens that are not billed';

const names = (text: string): readonly string[] => text.split(' ');

const HOLDERS = names('usagedetails usagemetadata usage tokenusage tokens metrics');
const MODEL = names('model modelname modelversion providedmodelname');
const PROVIDER = names('modelprovider providerurl providername provider');
const INPUT = names(
  'inputtokens prompttokens prompttokencount requesttokens inputtokencount tokensin tokensinput tokensprompt promptevalcount input prompt',
);
const OUTPUT = names(
  'outputtokens completiontokens candidatestokencount responsetokens outputtokencount tokensout tokensoutput tokenscompletion evalcount output completion',
);
const TOTAL = names('totaltokens totaltokencount total');
/** Counts that the input includes, unless the numbers tell otherwise. */
const READ = names(
  'cachedtokens cachedinputtokens cachereadtokens cacheread cachedcontenttokencount cached promptdetails.cacheread',
);
const WRITTEN = names('cachewritetokens cachewrite cachecreation promptdetails.cachewrite');
/** Counts of Anthropic, Bedrock, Langfuse and Gemini that stand beside the input. */
const READ_BESIDE = names('cachereadinputtokens inputcacheread inputcachedtokens');
const WRITTEN_BESIDE = names('cachecreationinputtokens cachewriteinputtokens inputcachecreation');
const TOOLS_BESIDE = names('tooluseprompttokencount tool');
const COUNTS = new Set(
  [INPUT, OUTPUT, TOTAL, READ, WRITTEN, READ_BESIDE, WRITTEN_BESIDE, TOOLS_BESIDE].flat(),
);
/** Plain names of counts, as opposed to the limits of a request. */
const COUNT_NAME = /^(?!.*(max|budget|limit)).*(tokens|tokencount|evalcount)/;
/** Such as `metadata.usage.inputTokens`. */
const DEPTH_MAX = 3;

/** Of a response, a message or a record of a trace; undefined if it has none. */
export function usageIn(value: unknown): RecordedUsage | undefined {
  const fields = new Fields(objectIn(value));
  const usage =
    HOLDERS.map((name) => readCounts(name, objectIn(unpacked(fields.get(name))))).find(Boolean) ??
    readCounts('tokens', columnsIn(objectIn(value)));
  if (usage === undefined) return undefined;
  const details = new Fields(objectIn(fields.first('responsemetadata', 'providerdetails')));
  const textOf = (spellings: readonly string[]): string | undefined =>
    [fields, details].map((each) => each.get(each.find(spellings, isText))).find(isText);
  const id = idOf(fields.first('providerresponseid', 'id'));
  // OpenRouter names as the provider the one that it passed the call to.
  const provider = id?.startsWith('gen-') ? 'openrouter' : textOf(PROVIDER);
  // Google puts a path before the name.
  const model = textOf(MODEL)?.replace(/^(.*\/)?models\//, '');
  return { usage, id, provider, model, service_tier: textOf(['servicetier']) };
}

/** Gives the last entry the usage of one call. A history repeats that of earlier calls. */
export function withUsage(entries: readonly Entry[], usage: RecordedUsage | undefined): Entry[] {
  return entries.map((entry, index) => ({
    ...entry,
    usage: index === entries.length - 1 ? usage : undefined,
  }));
}

/** The fields with tokens that are not billed. `isBilled`: `usageIn` has found a call in them. */
export function unbilledFields(record: Json, isBilled: boolean): string[] {
  return Object.keys(record).filter((key) => {
    const value = record[key];
    if (!hasTokens(key, value, 0)) return false;
    if (!isBilled) return true;
    // An object beside a billed call holds or repeats its usage.
    return isScalar(unpacked(value)) && !(COUNTS.has(columnName(key)) && isCount(value));
  });
}

function hasTokens(key: string, given: unknown, depth: number): boolean {
  const isNamed = COUNT_NAME.test(plainName(key));
  const value = unpacked(given);
  if (!isJson(value)) return isNamed && isScalar(value) && /(?!0)\p{N}/u.test(String(value));
  return (
    depth < DEPTH_MAX &&
    Object.entries(value).some(([inner, each]) => {
      const isHeld = (isNamed || /usage/i.test(key)) && COUNTS.has(plainName(inner));
      return hasTokens(isHeld ? 'tokens' : inner, each, depth + 1);
    })
  );
}

/** Counts among the other fields of a row, where a bare `input` or `total` means something else. */
function columnsIn(row: Json): Json {
  const columns = filtered(row, (_, key) => COUNT_NAME.test(plainName(key)));
  return Object.fromEntries(Object.entries(columns).map(([key, cell]) => [columnName(key), cell]));
}

/** A flattened table has the column `usage.prompt_tokens`. */
function columnName(key: string): string {
  return plainName(key).replace(/^.*\.|^usage/, '');
}

/** Undefined without input: products write zeros for an answer that no model wrote. */
function readCounts(holder: string, usage: Json): Json | undefined {
  if (Object.keys(usage).length === 0) return undefined;
  const fields = new Fields(usage);
  const count = (spellings: readonly string[]): number =>
    countOf(fields.get(fields.find(spellings, isCount))) ?? 0;
  const [given, output, total] = [count(INPUT), count(OUTPUT), count(TOTAL)];
  const cached = count(READ) + count(WRITTEN);
  const isCachedBeside = cached > given || total === given + output + cached;
  const namedBeside = count(READ_BESIDE) + count(WRITTEN_BESIDE);
  const cachedBeside = namedBeside === 0 && isCachedBeside ? cached : namedBeside;
  const beside = cachedBeside + count(TOOLS_BESIDE);
  const isIncluded = total === given + output && beside <= given;
  const input = isIncluded ? given : given + beside;
  if (input === 0) return undefined;
  return {
    input_tokens: input,
    // Some count reasoning only in the total.
    output_tokens: Math.max(output, total - input),
    cache_read_tokens: count([...READ_BESIDE, ...READ]),
    cache_write_tokens: count([...WRITTEN_BESIDE, ...WRITTEN]),
    // The server prefers this if it knows the shape. Tracing tools mix the names of several shapes.
    raw: ['tokens', 'metrics'].includes(holder) || 'input' in usage ? undefined : usage,
  };
}

function isCount(value: unknown): boolean {
  return countOf(value) !== undefined;
}

/** Spreadsheets group thousands, and pandas writes 900 as 900.0 in a column with empty cells. */
function countOf(value: unknown): number | undefined {
  if (typeof value !== 'number' && !isText(value)) return undefined;
  const text = String(value).trim();
  const whole = isText(value) ? text.replace(/[.,]00?$/, '') : text;
  const isGrouped = isText(value) && /^[1-9]\d{0,2}([,.'’\s]\d{3})+$/.test(whole);
  const digits = isGrouped ? whole.replace(/\D/g, '') : whole;
  return /^\d{1,10}$/.test(digits) ? Number(digits) : undefined;
}
