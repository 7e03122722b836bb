/**
 * Decides whether a window gets a breakpoint for Claude's prompt cache that nobody has asked for. A
 * write to that cache costs a quarter more, and pays only if the next call follows within five
 * minutes. The newest pause of the conversation is the forecast for the next one.
 */
import { newestMessages, RoleKind, type WindowRead } from '../contexts/index.ts';

const CACHE_LIFETIME_MS = 300_000;

/**
 * Reads only stored times, so a version has the same answer at any time and on any replica. A tool's
 * result counts as a question, because a model call follows it too.
 */
export function isCacheDue(read: WindowRead): boolean {
  if (read.view.settings.policy.savings?.cache != null) return true;
  let askedAt: number | null = null;
  for (const { row } of newestMessages(read)) {
    if (row.roleKind === RoleKind.system) continue;
    if (row.roleKind !== RoleKind.assistant) askedAt ??= row.stampMs;
    else if (askedAt !== null) return askedAt - row.stampMs < CACHE_LIFETIME_MS;
  }
  return false;
}
