/** For `node --import plant.ts?NAME`: changes one module as it is loaded. No file is written. */
import { registerHooks } from 'node:module';
import { FAULTS } from './faults.ts';

const name = new URL(import.meta.url).search.slice(1);
const fault = FAULTS[name];
if (fault === undefined) throw new Error(`there is no fault "${name}"`);
const faultyUrl = new URL(`../../${fault.source}`, import.meta.url).href;

registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context);
    if (url !== faultyUrl) return loaded;
    const { source } = loaded;
    const text = typeof source === 'string' ? source : new TextDecoder().decode(source);
    return { ...loaded, source: text.replace(fault.from, () => fault.to) };
  },
});
