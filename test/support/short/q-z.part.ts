/** The short tests of the folders from q on. */
import { runTogether } from './together.ts';

await runTogether('[!a-p]*');
