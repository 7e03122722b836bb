/** Cache prices of current models. Source and date are in docs/prompt-caches.md. */
import type { Prices } from './bill.ts';

const MODELS: ReadonlyMap<string, Prices> = new Map([
  ['claude-fable-5-1', { write: 1.25, read: 0.025 }],
  ['claude-opus-5-5', { write: 1.25, read: 0.05 }],
  ['claude-sonnet-5-5', { write: 1.25, read: 0.05 }],
  ['claude-haiku-5-5', { write: 1.25, read: 0.1 }],
  ['gpt-6.1-sol', { write: 1.25, read: 0.05 }],
  ['gpt-6-astra', { write: 1.25, read: 0.1 }],
  ['gpt-6-sol', { write: 1.25, read: 0.1 }],
  ['gpt-6-luna', { write: 1.25, read: 0.1 }],
  ['gemini-3.1-pro-preview', { write: 1, read: 0.1 }],
  ['gemini-3.8-flash', { write: 1, read: 0.1 }],
]);
const PRICE_MAX = 100;

/** `text`: a model, or the prices of a cache write and read as multiples of the input price. */
export function parsePrices(text: string): Prices {
  const known = MODELS.get(text);
  if (known !== undefined) return known;
  const [write = 0, read = 0, ...rest] = text.split(',').map(Number);
  if (read > 0 && read <= write && write <= PRICE_MAX && rest.length === 0) return { write, read };
  throw new Error(
    `--prices must be WRITE,READ with 0 < READ <= WRITE <= ${PRICE_MAX}, ` +
      `or one of ${[...MODELS.keys()].join(', ')}; not "${text}".`,
  );
}
