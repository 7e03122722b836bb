/**
 * Decides whether a window gets a breakpoint for Claude's prompt cache that nobody has asked for. A
 * write to that cache costs a quarter more, and pays only if the next call follows within five
 * minutes. The newest pause of the conversation is the forecast for the next one.
 */
import { isQuestion, newestMessages, RoleKind, type WindowRead } from '../contexts/index.ts';

const CACHE_LIFETIME_MS = 300_000;
/** Some of Claude's models cache no shorter prompt. */
const CACHED_TOKENS_MIN = 4096;

/**
 * Reads only stored times, so a version has the same answer at any time and on any replica. Once the
 * window is long enough to be cached, a tool's result counts as a question too. Otherwise an agent
 * with one task would never get a breakpoint.
 */
export function isCacheDue(read: WindowRead): boolean {
  if (read.view.settings.policy.savings?.cache != null) return true;
  const countsResults = read.view.window.tokens >= CACHED_TOKENS_MIN;
  let askedAt: number | null = null;
  for (const { row } of newestMessages(read)) {
    if (row.roleKind === RoleKind.system) continue;
    if (row.roleKind === RoleKind.assistant) {
      if (askedAt !== null) return askedAt - row.stampMs < CACHE_LIFETIME_MS;
    } else if (countsResults || isQuestion(row)) askedAt ??= row.stampMs;
  }
  return false;
}
