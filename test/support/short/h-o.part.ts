/** The short tests of the folders from h to o. */
import { runTogether } from './together.ts';

await runTogether('[h-o]*');
