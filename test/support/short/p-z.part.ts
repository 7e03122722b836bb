/** The short tests of the folders from p on. */
import { runTogether } from './together.ts';

await runTogether('[!a-o]*');
