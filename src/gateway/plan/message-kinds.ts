/** Reads from a message the traits by which src/messages/turns.ts decides its kind. */
import { ROLES } from '../../messages/roles.ts';
import { kindOf, type Kind } from '../../messages/turns.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { itemsOf } from './history.ts';

export function kindOfMessage(message: ItemMessage): Kind {
  const speaker = ROLES.get(message.role);
  const items = itemsOf([message]);
  const ofTools = items.filter(({ callId }) => callId !== undefined);
  if (speaker === 'assistant') {
    // A provider's own tool has its call and its result in one message, under one id.
    const byCall = Map.groupBy(ofTools, ({ callId }) => callId);
    const hasOpenCalls = [...byCall.values()].some((uses) => uses.length === 1);
    return kindOf({ speaker, hasOpenCalls, hasResults: false, hasOnlyResults: false });
  }
  const hasResults = ofTools.length > 0;
  const hasOnlyResults = hasResults && ofTools.length === items.length;
  return kindOf({ speaker, hasOpenCalls: false, hasResults, hasOnlyResults });
}
