/** The vocabulary of the API's operations: queries, cursors, and the JSON of answers and errors. */
export { withLinks, withTextsAndLinks } from './attachment-links.ts';
export {
  compareIds,
  comparePositions,
  isPosition,
  type Position,
  readCursor,
  writeCursor,
} from './cursor.ts';
export {
  type CompactionsQuery,
  type Consistency,
  type CopyQuery,
  type ExplainQuery,
  type Freshness,
  type LinesQuery,
  LIST_ORDERS,
  type ListQuery,
  type ListSelection,
  type MessageExport,
  type MessagesQuery,
  type Passages,
  type PieceQuery,
  type ReadAnswer,
  type ReadResult,
  type ReadVerb,
  type Recalled,
  type RecallNeed,
  type SliceQuery,
  type TailQuery,
  type TimeRange,
  type WindowAnswer,
  type WindowQuery,
  type WindowSelection,
} from './queries.ts';
export {
  calibrationRatio,
  joined,
  messageRow,
  policyText,
  renderContext,
  renderMessage,
  storedRow,
  timestamp,
  withField,
  withItems,
} from './render.ts';
export {
  accepted,
  contextNotFound,
  messageNotFound,
  notApplied,
  replyError,
  versionConflict,
} from './reply-errors.ts';
export { contextInfo, type ContextInfo, type OpenDraft, type WindowFields } from './values.ts';
