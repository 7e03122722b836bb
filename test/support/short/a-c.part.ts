/** The short tests of the folders from a to c. */
import { runTogether } from './together.ts';

await runTogether('[a-c]*');
