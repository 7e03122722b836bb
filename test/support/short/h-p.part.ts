/** The short tests of the folders from h to p. */
import { runTogether } from './together.ts';

await runTogether('[h-p]*');
