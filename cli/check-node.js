/** Ends the process on a Node.js that is too old. Plain JavaScript, so that every version loads it. */

/** Before 26.10, zlib drops all zstd frames but the first without an error. */
const OLDEST = '26.10';

const { node, bun, deno } = process.versions;
// Bun and Deno also report a version of Node.js.
const other = (bun && 'Bun') || (deno && 'Deno');
if (other || node.localeCompare(OLDEST, 'en', { numeric: true }) < 0) {
  console.error(`fastpaca: needs Node.js ${OLDEST} or later, and this is ${other || node}.`);
  process.exit(1);
}
