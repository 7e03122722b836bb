/** Cache prices of a model, from the table that the server ships. */
import { calcPrice } from '@pydantic/genai-prices';
import type { Prices } from './bill.ts';

const PRICE_MAX = 100;
/** Below all price steps. */
const TOKENS = 1000;

/** `text`: a model, or the prices of a cache write and read as multiples of the input price. */
export function parsePrices(text: string): Prices {
  const [write = 0, read = 0, ...rest] = ratiosOf(text) ?? text.split(',').map(Number);
  if (read > 0 && read <= write && write <= PRICE_MAX && rest.length === 0) return { write, read };
  throw new Error(
    `--prices must be WRITE,READ with 0 < READ <= WRITE <= ${PRICE_MAX}, ` +
      `or a model of genai-prices such as claude-sonnet-5-5; not "${text}".`,
  );
}

function ratiosOf(model: string): number[] | null {
  const [input, ...cached] = [
    {},
    { cache_write_tokens: TOKENS },
    { cache_read_tokens: TOKENS },
  ].map((part) => calcPrice({ input_tokens: TOKENS, ...part }, model)?.input_price ?? 0);
  return input ? cached.map((price) => Number((price / input).toFixed(6))) : null;
}
