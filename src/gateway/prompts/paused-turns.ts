/**
 * Paused turns. A provider can pause a turn and return a resume token, which it accepts only with
 * the same messages as before. So a paused answer records how its prompt was built (the recipe),
 * and the resuming request gets the same prompt again, rebuilt from the window of that time:
 *
 *   paused    Q1 A1 Q2 A2 Q3        is cut to   Q2 A2 Q3
 *   resumed   Q1 A1 Q2 A2 Q3 A3…    is cut to   Q2 A2 Q3 A3…   even above the budget
 *
 * The recipe is stored in the answer's receipt. The node also caches it, because an answer without
 * content is not stored. A recipe contains no message text.
 */
import { hash } from 'node:crypto';
import type { RequestParts } from '../../ingest/index.ts';
import type { ModelCall } from '../call.ts';
import { receiptOf, recipeIn, type Recipe } from '../end/receipt.ts';
import type { PlannedTurn } from '../find/finding.ts';
import { StoredConversation } from '../find/stored-conversation.ts';
import type { RunningCall } from '../parts.ts';
import type { UnstoredPrompt } from '../plan/log-changes.ts';
import { withoutPrefill } from '../protocols/contents.ts';
import { cutByWindow, storedSummary } from './cut-by-window.ts';
import { isAnswer } from '../../messages/tool-parts.ts';
import { withRequestsPrompt } from './prompt-in-window.ts';

export interface PausedTurn {
  readonly recipe: Recipe;
  /** The conversation of the recipe's window. */
  readonly conversation: StoredConversation;
}

/**
 * The key of a paused turn in the node's cache. It includes the call's scope, so that a token
 * cannot lead to a conversation that the call could not otherwise reach.
 */
export function pauseKey({ destination }: ModelCall, token: string): string {
  const scope = destination.kind === 'sought' ? destination.app.scope : destination.context;
  return hash('sha256', JSON.stringify([destination.kind, scope, token]));
}

/** The turn that the call resumes; undefined if it resumes none, or an unknown one. */
export function pausedTurnOf(
  { parts, call }: Pick<RunningCall, 'parts' | 'call'>,
  planned: PlannedTurn,
): PausedTurn | undefined {
  const { protocol, body, client } = call;
  const token = protocol.resumeTokenIn?.(body.fields);
  const { conversation, log } = planned;
  if (protocol.isPaused === undefined || withoutPrefill(body.messages).length === 0)
    return undefined;
  if (token === undefined) return pausedWithoutToken(call, planned);
  const cached = parts.pauses.get(pauseKey(call, token));
  if (cached !== undefined) {
    const { recipe, context } = cached;
    return { recipe, conversation: new StoredConversation(parts, context, { client }) };
  }
  const paused = log.messages
    .map(receiptOf)
    .findLast((receipt) => receipt && protocol.resumeTokenIn?.(receipt.head) === token);
  const recipe = recipeIn(paused);
  return recipe && { recipe, conversation };
}

/**
 * Recognises the resumption of a turn that was paused without a token (`pause_turn`): the program
 * sends the paused answer back, with no new question. The prompt must stay the same here too,
 * because the answer's thinking is valid only after that prompt.
 */
function pausedWithoutToken(
  { protocol, body }: ModelCall,
  { conversation, log, plan }: PlannedTurn,
) {
  const receipt = receiptOf(log.messages.at(-1));
  const recipe = receipt && protocol.isPaused?.(receipt.head) ? recipeIn(receipt) : undefined;
  if (recipe === undefined || plan.edits.length > 0) return undefined;
  const asked = withoutPrefill(body.messages).length;
  if (asked === body.messages.length || asked > recipe.count) return undefined;
  const removed = log.messages.filter(({ seq }) => seq > (plan.rewindTo ?? seq));
  return [...removed, ...plan.messages].every(isAnswer) ? { recipe, conversation } : undefined;
}

/** Rebuilds the prompt of the paused request, without any partial answer. Throws ApiError. */
export async function pausedPrompt(
  { protocol, body: resuming }: ModelCall,
  { recipe, conversation }: PausedTurn,
  unstoredPrompt: UnstoredPrompt | undefined,
): Promise<RequestParts & { readonly isCut: boolean }> {
  const { count, freshCount, window: place, cut } = recipe;
  const body = { fields: resuming.fields, messages: resuming.messages.slice(0, count) };
  const read = async () => {
    if (place === undefined) return { fields: {}, messages: body.messages, isCut: false };
    const { budget, version: atVersion, autoCache } = place;
    const window = await conversation.window(protocol.format, budget, { atVersion, autoCache });
    if (cut === undefined) {
      const shown =
        unstoredPrompt && withRequestsPrompt(window, { protocol, body }, unstoredPrompt);
      return { ...protocol.withWindow(body, shown ?? window), isCut: window.fields.cut === true };
    }
    const request = protocol.messagesOf(body);
    const summary = cut.summaryVersion
      ? await storedSummary(conversation, protocol, cut.summaryVersion)
      : undefined;
    const input = { ...cut, protocol, body, request, freshCount, summary };
    const { messages } = cutByWindow(window, input);
    return { fields: {}, messages, isCut: true };
  };
  const { messages, ...rest } = await read();
  const fresh =
    freshCount === undefined ? null : protocol.withFreshThinking?.(messages, freshCount);
  return { ...rest, messages: withoutPrefill(fresh ?? messages) };
}
