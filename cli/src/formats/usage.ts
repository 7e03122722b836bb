/** The token counts that providers, frameworks and tracing tools record for a model call. */
import { Fields, idOf, isJson, isText, objectIn, unpacked, type Json } from './fields.ts';
import type { Entry, RecordedUsage } from './format.ts';

const names = (text: string): readonly string[] => text.split(' ');

const HOLDERS = names('usagedetails usagemetadata usage tokenusage tokens');
const DETAILS = names('prompttokensdetails inputtokensdetails inputtokendetails');
const MODEL = names('model modelname modelversion providedmodelname');
const INPUT = names('inputtokens prompttokens prompttokencount requesttokens input prompt');
const OUTPUT = names(
  'outputtokens completiontokens candidatestokencount responsetokens output completion',
);
const TOTAL = names('totaltokens totaltokencount total');
/** Counts that the input includes. */
const READ = names(
  'cachedtokens cachedinputtokens cachereadtokens cacheread cachedcontenttokencount cached promptdetails.cacheread',
);
const WRITTEN = names('cachewritetokens cachecreation promptdetails.cachewrite');
/** Counts of Anthropic, Bedrock, Langfuse and Gemini that stand beside the input. */
const READ_BESIDE = names('cachereadinputtokens inputcacheread inputcachedtokens');
const WRITTEN_BESIDE = names('cachecreationinputtokens cachewriteinputtokens inputcachecreation');
const TOOLS_BESIDE = names('tooluseprompttokencount tool');

/** Of a response, a message or a record of a trace; undefined if it has none. */
export function usageIn(value: unknown): RecordedUsage | undefined {
  const fields = new Fields(objectIn(value));
  const counts = HOLDERS.map((name) => unpacked(fields.get(name)))
    .filter(isJson)
    .map(readCounts)
    .find((each) => each !== undefined);
  if (counts === undefined) return undefined;
  const model = modelIn(fields) ?? modelIn(new Fields(objectIn(fields.get('responsemetadata'))));
  return { ...counts, model, call: idOf(fields.get('id')) };
}

/** Gives the last entry the usage of one call. A history repeats that of earlier calls. */
export function withUsage(entries: readonly Entry[], usage: RecordedUsage | undefined): Entry[] {
  return entries.map((entry, index) => ({
    ...entry,
    usage: index === entries.length - 1 ? usage : undefined,
  }));
}

function modelIn(fields: Fields): string | undefined {
  const model = fields.get(fields.find(MODEL, isText));
  // Google puts a path before the name.
  return isText(model) ? model.replace(/^(.*\/)?models\//, '') : undefined;
}

function readCounts(usage: Json): RecordedUsage | undefined {
  const fields = new Fields({ ...objectIn(new Fields(usage).first(...DETAILS)), ...usage });
  const count = (spellings: readonly string[]): number =>
    Number(fields.get(fields.find(spellings, isCount)) ?? 0);
  const [given, output, total] = [count(INPUT), count(OUTPUT), count(TOTAL)];
  const beside = count(READ_BESIDE) + count(WRITTEN_BESIDE) + count(TOOLS_BESIDE);
  const isIncluded = total === given + output && beside <= given;
  const input = isIncluded ? given : given + beside;
  if (input === 0) return undefined;
  return {
    input_tokens: input,
    // Some count reasoning only in the total.
    output_tokens: Math.max(output, total - input),
    cached_tokens: count([...READ_BESIDE, ...READ]) || undefined,
    cache_write_tokens: count([...WRITTEN_BESIDE, ...WRITTEN]) || undefined,
  };
}

function isCount(value: unknown): boolean {
  return (typeof value === 'number' || isText(value)) && /^\d{1,10}$/.test(String(value));
}
