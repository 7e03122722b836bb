/** The short tests of the folders from d to g. */
import { runTogether } from './together.ts';

await runTogether('[d-g]*');
