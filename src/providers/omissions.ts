/** Decides which parts of a model's answer a format leaves out, and why. `explain` shows the reasons. */
import { isClientCall, isSigned } from './conversation.ts';
import type { AssistantItem, AssistantTurn, ProviderFormat } from './conversation.ts';

/**
 * `prefix_changed`: thinking that was written under another beginning of the conversation.
 * `not_accepted`: reasoning of another provider, or without its signature or encrypted content.
 * `unfinished`: reasoning without the output that it led to, or output of a model that another one took over from.
 * `reasoning_missing`: an item that is valid only after its reasoning, which has left the window.
 */
export const OMISSIONS = [
  'prefix_changed',
  'not_accepted',
  'unfinished',
  'reasoning_missing',
] as const;
export type Omission = (typeof OMISSIONS)[number];

/** The items that are sent after the one that is judged. */
interface Following {
  next: AssistantItem | null;
  hasText: boolean;
  hasCall: boolean;
  hasFallback: boolean;
}

export function omissionsOf(
  { items }: AssistantTurn,
  format: ProviderFormat,
): ReadonlyMap<AssistantItem, Omission> {
  const omissions = new Map<AssistantItem, Omission>();
  const firstCall = items.find(isClientCall)?.origin.number ?? Number.POSITIVE_INFINITY;
  const following: Following = { next: null, hasText: false, hasCall: false, hasFallback: false };
  for (const item of items.toReversed()) {
    const omission = omissionOf(item, format, {
      ...following,
      isAfterCall: item.origin.number > firstCall,
    });
    if (omission !== null) {
      omissions.set(item, omission);
      if (omission === 'reasoning_missing') following.next = null;
      continue;
    }
    following.next = item;
    following.hasText ||= item.type === 'text' || item.type === 'media';
    following.hasCall ||= isClientCall(item);
    following.hasFallback ||= item.type === 'verbatim' && item.part.kind === 'fallback';
  }
  return omissions;
}

/** The items of a turn that a format sends. */
export function sentItems(turn: AssistantTurn, format: ProviderFormat): readonly AssistantItem[] {
  if (turn.items.every(({ type }) => type !== 'reasoning' && type !== 'verbatim'))
    return turn.items;
  const omissions = omissionsOf(turn, format);
  return turn.items.filter((item) => !omissions.has(item));
}

type Surroundings = Following & { readonly isAfterCall: boolean };

function omissionOf(
  item: AssistantItem,
  format: ProviderFormat,
  around: Surroundings,
): Omission | null {
  // platform.claude.com, "Refusals and fallback": only text and finished server tools may precede a fallback block.
  const isDeclined =
    item.type === 'call'
      ? !item.isServed || item.results.length === 0
      : item.type === 'reasoning' || item.part?.kind === 'connector_text';
  if (around.hasFallback && isDeclined) return 'unfinished';
  // OpenAI: "was provided without its required 'reasoning' item". Other items only lose their id.
  if (item.type === 'verbatim')
    return item.origin.isDetached && format.needsId?.(item.part) === true
      ? 'reasoning_missing'
      : null;
  return item.type === 'reasoning' ? omissionOfReasoning(item, format, around) : null;
}

function omissionOfReasoning(
  item: Extract<AssistantItem, { readonly type: 'reasoning' }>,
  format: ProviderFormat,
  { next, hasText, hasCall, isAfterCall }: Surroundings,
): Omission | null {
  if (!(item.isAccepted ?? format.acceptsReasoning(item))) return 'not_accepted';
  if (item.isAccepted === true) return next === null ? 'unfinished' : null;
  // Text must not follow the last call, so the calls move behind this block.
  if (item.isOutdated || (isSigned(item) && isAfterCall && hasText && !hasCall))
    return 'prefix_changed';
  // Anthropic: "The final block in an assistant message cannot be `thinking`".
  // OpenAI: "was provided without its required following item".
  return next === null || (item.encrypted !== '' && next.origin.run !== item.origin.run)
    ? 'unfinished'
    : null;
}
