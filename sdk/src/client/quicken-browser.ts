/** What bundlers for browsers and edge runtimes take in place of quicken.ts: see `browser` in package.json. */
import type { Send } from './send.ts';

export const quicken = (fetch: Send): Send => fetch;
