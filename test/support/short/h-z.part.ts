/** The short tests of the folders from h on. */
import { runTogether } from './together.ts';

await runTogether('[!a-g]*');
