/** What bundlers for browsers and edge runtimes take in place of undici.ts: see `browser` in package.json. */
import type { Send } from './send.ts';

export const quickened = (fetch: Send): Send => fetch;
