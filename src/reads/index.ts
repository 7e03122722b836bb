/** Reads of one context: finds a replica, adds archived messages, and renders the answer. */
export { idHashOf, SAVED_CALL } from './call-records.ts';
export { RECORD_SOURCES, type RecordSources } from './record-sources.ts';
export { parseCostsCursor, withPrices } from './costs.ts';
export { prefixIn, SUMMARY_SOURCE, type HistoryPrefix } from './history-prefix.ts';
export { LongReads } from './long-reads.ts';
export { ContextReads, type ContextReadsOptions, NO_CLIENT, type Reads } from './reads.ts';
export { withPendingErasures } from './pending-erasures.ts';
export { decodeLines } from './recall-need.ts';
export { RenderCache } from './render-cache.ts';
export { decodeSettings, decodeSlice, read } from './replica-reads.ts';
export type { SourcedSummary, StoredSummaries, SummaryGoal } from './stored-summaries.ts';
export { headOf, type Piece } from './summary-piece.ts';
export {
  type Density,
  densityOf,
  lengthFor,
  HEADING_TOKENS,
  promptOf,
  SUMMARY_PREFIX,
  UNSPACED,
  withHeading,
} from './summary-prompt.ts';
export { turnNameOf } from './recall-need.ts';
export { BOUNDED_PAGE_BYTES } from './bounded-pages.ts';
