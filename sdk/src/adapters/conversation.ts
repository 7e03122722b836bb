/** Options of the adapters for one conversation: its context, and whether they read the window. */
import { createClient, type Client } from '../client/client.ts';
import type { Context } from '../client/context.ts';
import { settersIn } from '../client/errors.ts';
import { ifExists } from './history.ts';
import type { ContextInfo, Settings } from '../client/types.ts';

export interface HistoryOptions {
  /**
   * History for the model: the `window` that fits the token budget, or `all` messages.
   * Default: the window if the context was given a budget or policy, or has a summary.
   */
  readonly history?: 'all' | 'window' | undefined;
}

export interface ConversationById extends HistoryOptions {
  readonly client?: Client;
  readonly sessionId: string;
  /** Budget, policy and metadata. They apply when the first write creates the context. */
  readonly settings?: Settings | undefined;
}

export interface ConversationByContext extends HistoryOptions {
  /** From `client.context(id, settings)`. */
  readonly context: Context;
}

/** Throws TypeError for options that name no conversation, or contradict each other. */
export function contextOf(options: Partial<ConversationById & ConversationByContext>): Context {
  const { context, client, sessionId, settings, history = 'all' } = options;
  if (history !== 'all' && history !== 'window') {
    throw new TypeError(`history is ${JSON.stringify(history)}. Pass 'all' or 'window'.`);
  }
  if (context === undefined) {
    if (sessionId === undefined) throw new TypeError('Pass a context or a sessionId.');
    return (client ?? createClient()).context(sessionId, settings);
  }
  if (typeof context?.append !== 'function') {
    throw new TypeError('context must come from client.context(id). A clone does not work.');
  }
  if ((client ?? sessionId ?? settings) !== undefined) {
    throw new TypeError('Pass either context, or client, sessionId and settings.');
  }
  return context;
}

/** By default, a budget that nobody chose shortens no history. */
export async function usesWindow(context: Context, history: HistoryOptions['history']) {
  if (history !== undefined) return history === 'window';
  return ifExists(async () => {
    const [info, explanation] = await Promise.all([context.info(), context.explain()]);
    if (explanation.arithmetic.replacement.messages > 0) return true;
    if (isWhole(explanation)) return false;
    const { budget, token_budget, trigger, trigger_ratio, policy } = context.settings ?? {};
    return (
      (budget ?? token_budget ?? trigger ?? trigger_ratio ?? policy) !== undefined ||
      !hasDefaults(info)
    );
  }, false);
}

/** Whether the window leaves nothing out. The log then has the same messages, verbatim. */
export function isWhole(explanation: Awaited<ReturnType<Context['explain']>>): boolean {
  const { messages, left_out = [], arithmetic } = explanation;
  return (
    arithmetic.replacement.messages === 0 &&
    left_out.length === 0 &&
    messages.every(({ state, parts_shrunk }) => state === 'in' && parts_shrunk === undefined)
  );
}

/** Whether no caller, application or model has shaped the window. */
function hasDefaults(info: ContextInfo): boolean {
  const { token_budget, limit, policy } = settersIn(info);
  const isUnset = [token_budget, limit, policy].every((setter) => setter === 'default');
  return isUnset && info.trigger_ratio === 0.7;
}
