/** The short tests of the folders from a to g. */
import { runTogether } from './together.ts';

await runTogether('[a-g]*');
