/** Finds and ranks the passages of a conversation that match a text, on worker threads. Reads no rows. */
export type { EmbeddedPiece } from './embedded-pieces.ts';
export { partsOf, speakerOf, timeOf } from './lines.ts';
export type { LogSlice } from './passage-text.ts';
export type { FoundMessage, SliceSearch } from './snippets.ts';
export { hasTerms, withoutWords } from './terms.ts';
export { isRecallCall } from './texts.ts';
export { SearchThreads, WAIT_TIMEOUTS } from './threads.ts';
export { cutBefore } from './word-ends.ts';
export { bytesOf, shared } from './word-index.ts';
