/**
 * Preload that turns the server into a later version of itself: each module of this folder takes the place of the module
 * it re-exports. Used as NODE_OPTIONS=--import=<this file>.
 */
import { registerHooks } from 'node:module';

const source = new URL('../../../src/', import.meta.url).href;
const replacements = new Map([
  [`${source}base/constants.ts`, new URL('constants.ts', import.meta.url).href],
  [`${source}contexts/records/commands.ts`, new URL('commands.ts', import.meta.url).href],
  [`${source}transport/links.ts`, new URL('links.ts', import.meta.url).href],
]);

registerHooks({
  resolve(specifier, context, nextResolve) {
    const resolved = nextResolve(specifier, context);
    const replacement = replacements.get(resolved.url);
    return replacement === undefined || context.parentURL === replacement
      ? resolved
      : { ...resolved, url: replacement };
  },
});
