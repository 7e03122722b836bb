/** Recorded model calls. The server reads a provider's usage; this file reads flat counts. */
import { Fields, idOf, isText, objectIn, unpacked, type Json } from './fields.ts';
import type { Entry, RecordedUsage } from './format.ts';

const names = (text: string): readonly string[] => text.split(' ');

const HOLDERS = names('usagedetails usagemetadata usage tokenusage tokens');
const MODEL = names('model modelname modelversion providedmodelname');
const PROVIDER = names('modelprovider providerurl providername provider');
const INPUT = names('inputtokens prompttokens prompttokencount requesttokens input prompt');
const OUTPUT = names(
  'outputtokens completiontokens candidatestokencount responsetokens output completion',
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

/** Of a response, a message or a record of a trace; undefined if it has none. */
export function usageIn(value: unknown): RecordedUsage | undefined {
  const fields = new Fields(objectIn(value));
  const usage = HOLDERS.map((name) => readCounts(name, fields)).find(Boolean);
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

/** Undefined without input: products write zeros for an answer that no model wrote. */
function readCounts(holder: string, record: Fields): Json | undefined {
  const usage = objectIn(unpacked(record.get(holder)));
  const fields = new Fields(usage);
  const count = (spellings: readonly string[]): number =>
    Number(fields.get(fields.find(spellings, isCount)) ?? 0);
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
    raw: holder === 'tokens' || 'input' in usage ? undefined : usage,
  };
}

function isCount(value: unknown): boolean {
  return (typeof value === 'number' || isText(value)) && /^\d{1,10}$/.test(String(value));
}
