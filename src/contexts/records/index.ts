/** Stored forms of contexts: rows, commands and their codecs. The archiver knows only these. */
export { MessageHeads } from './apply-caches.ts';
export { ACKS_MAX, isTrimmed, trimmedBy } from './archive-marks.ts';
export {
  ATTACHMENT_BYTES_MAX,
  decodePiece,
  decodeStoredAttachments,
  encodePiece,
  encodeStoredAttachments,
  findReferences,
  INLINE_BYTES,
  isWhole,
  PIECE_BYTES,
  pieceKey,
  readAttachment,
  referenceText,
  mediaTypeOf,
  storedAttachments,
} from './attachments.ts';
export type { Reference } from './attachments.ts';
export {
  documentText,
  FILE_CHARS_MIN,
  FILE_TOKENS,
  INPUT_MEMBERS,
  replaceFiles,
} from './embedded-files.ts';
export {
  findLargeTexts,
  LargeTexts,
  piecesOf,
  spliced,
  splicedParts,
  splicedRow,
  standInFor,
} from './large-texts.ts';
export type { LargeText, Splice } from './large-texts.ts';
export {
  CALIBRATION_ONE,
  countedBudget,
  DEFAULT_POLICY,
  DEFAULT_SKIP_KINDS,
  KEEP_TOOLS_MAX,
  needsCompaction,
  POLICY_LIMIT_MAX,
  SAVINGS_FORMAT,
  SKIP_KINDS_MAX,
  usedTokens,
} from './budget.ts';
export type { CachePrices, Policy, Savings, Strategy, Usage } from './budget.ts';
export { CLAIM_TOKEN_BYTES, CLAIM_TTL_SECONDS_MAX } from './claims.ts';
export {
  BODY_AT,
  COMMAND_FORMAT,
  decodeCommand,
  encodeCommand,
  formatOf,
  PACKED_COMMAND,
  setStamp,
  stampOf,
  typeCodeOf,
} from './commands.ts';
export type { ArchiveAck, Command, CommandOf, RowRef } from './commands.ts';
export {
  decodeConfig,
  decodeHeader,
  decodeListedHeader,
  DEFAULT_CONFIG,
  encodeConfig,
  encodeHeader,
  FLOOR_FORMAT,
  isVisible,
} from './context-record.ts';
export type {
  ContextConfig,
  ContextHeader,
  ContextStatus,
  ListedHeader,
} from './context-record.ts';
export {
  draftDueAt,
  findDraftRow,
  isDraftId,
  listDrafts,
  readDraft,
  readDraftChunks,
} from './draft-rows.ts';
export type { Draft } from './draft-rows.ts';
export {
  decodeMessageHead,
  decodeMessageRow,
  encodeMessageRow,
  erasedRow,
  GIVEN_TIME_FORMAT,
  isGivenTime,
  messageOf,
  messageTextLengths,
  PartRole,
  replacementKey,
  RoleKind,
  rowLinks,
  rowParts,
  formerKey,
} from './message.ts';
export type { Link, MessageRow, NewMessage, PartInfo, Place } from './message.ts';
export type { ContextEvent, DraftEnd, Outcome, Reply } from './outcome.ts';
export { MessageIds, seqOfId } from './message-ids.ts';
export { currentMessage, formerMessages, isNewest, messageAt, Removals } from './past-messages.ts';
export { isReasoning, marked, marksOf } from './part-marks.ts';
export {
  decodeTerm,
  FINGERPRINT_FORMAT,
  mayHaveHadTerms,
  metadataTerm,
  TERM_LENGTH_MAX,
  TERMS_MAX,
} from './metadata-index.ts';
export type { TermRow } from './metadata-index.ts';
export { ERASED_TABLES } from './tables.ts';
export type { RowKey, Rows, Table, Write } from './tables.ts';
export { plainId, quotedId, storedId, TENANT_FORMAT, tenantOf, tenantTerm } from './tenants.ts';
export {
  isPydanticFile,
  isPydanticPart,
  NAME_FIELDS,
  NESTING,
  partType,
  pydanticText,
  TOOL_MEMBERS,
} from './part-types.ts';
export { classifyPart, pairType } from './tool-calls.ts';
export {
  Cuts,
  decodeCompaction,
  editAt,
  isEdit,
  listCuts,
  windowAt,
  windowNow,
  withRevision,
} from './window-history.ts';
export type { CompactionRecord, CutRecord, WindowView } from './window-history.ts';
export { inWindow, replacementPlaces, sameSelection } from './window-state.ts';
export type { WindowState } from './window-state.ts';
