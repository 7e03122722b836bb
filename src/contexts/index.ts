/**
 * Pure state machine of conversations: a command in; rows, events and a reply out. Imports only itself and src/base.
 */
export * from './records/index.ts';
export { apply, applyEntry } from './commands/apply.ts';
export { hasContent } from './commands/table.ts';
export { ROOT_FIELD } from './commands/purge.ts';
export { KEPT_MAX } from './commands/compact.ts';
export { listCosts } from './window/costs.ts';
export type { CostCursor, CostsQuery } from './window/costs.ts';
export { ERASED_AT_ONCE } from './commands/people/erase-person.ts';
export { authoredPage, othersPage, type AuthoredCursor, type AuthoredQuery } from './window/authored.ts';
export { callIdsOf } from './commands/erase-messages.ts';
export { keyOfRingRow } from './records/idempotency.ts';
export { decodeErasures, encodeErasures, ERASURES_MAX, type ErasedRange } from './records/erasures.ts';
export { DRAFT_METADATA_BYTES_MAX, DRAFT_TTL_SECONDS_DEFAULT, DRAFT_TTL_SECONDS_MAX } from './commands/drafts.ts';
export { explain } from './window/explain-window.ts';
export type { ExplainedMessage, ExplainQuery, Explanation, LeftOut } from './window/explain-window.ts';
export { ANSWER_BYTES_MAX, isWholeWindow, projectView, summarySegment, wholeElement } from './window/fit-window.ts';
export type { Projection, ProjectionElement, ProjectionQuery, Segment, WindowRead } from './window/fit-window.ts';
export { tokensOf } from './window/shrink-results.ts';
export { AGENT_TASK_SHARE, loneTaskMax, TaskQueue, TASKS_SHARE } from './window/tasks.ts';
export { aheadTokens, dueRange } from './window/when-to-summarise.ts';
export { hasWholeReplacement, summaryTokensMax, takesSummaries } from './window/summary-ranges.ts';
export type { Summarised } from './window/summary-ranges.ts';
export { copyCommand } from './commands/fork-source.ts';
export type { CopiedMessage, ForkQuery, ForkSource } from './commands/fork-source.ts';
export { droppedUpTo, newestMessages, recallTurnOf } from './window/recall-turn.ts';
export type { RecallTurn } from './window/recall-turn.ts';
export { WindowChanges } from './window/window-changes.ts';
export type { Prompt } from './window/window-changes.ts';
export { PURGE_STEP_ROWS_MAX } from './commands/purge.ts';
export { expiresAt } from './commands/when-a-ttl-expires.ts';
export { hasTextResult, NOTE_TOKENS } from './window/shrink-results.ts';
export type { ShrunkResult } from './window/window-items.ts';
export { RESTORE_ROWS_MAX, RESTORED_TABLES } from './commands/restore.ts';
export { withUsedVersions } from './commands/skip-versions.ts';
export { USAGE_TOKENS_MAX } from './commands/usage-reports.ts';
export { rebuild, type Rebuilt } from './commands/salvage/rebuild.ts';
