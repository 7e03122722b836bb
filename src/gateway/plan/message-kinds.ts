/**
 * Classifies a message: finds its speaker, open tool calls and tool results, and passes them to
 * `kindOf` in src/messages/turns.ts.
 */
import { ROLES } from '../../messages/roles.ts';
import { kindOf, type Kind } from '../../messages/turns.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { itemsOf } from './history.ts';

export function kindOfMessage(message: ItemMessage): Kind {
  const speaker = ROLES.get(message.role);
  const items = itemsOf([message]);
  const ofTools = items.filter(({ callId }) => callId !== undefined);
  if (speaker === 'assistant') {
    // A tool that the provider runs has its call and its result in one message, under one id. So
    // only an id that occurs once is a call that still waits for its result.
    const byCall = Map.groupBy(ofTools, ({ callId }) => callId);
    const hasOpenCalls = [...byCall.values()].some((uses) => uses.length === 1);
    return kindOf({ speaker, hasOpenCalls, hasResults: false, hasOnlyResults: false });
  }
  const hasResults = ofTools.length > 0;
  const hasOnlyResults = hasResults && ofTools.length === items.length;
  return kindOf({ speaker, hasOpenCalls: false, hasResults, hasOnlyResults });
}

export function isQuestion(message: ItemMessage): boolean {
  return kindOfMessage(message) === 'question';
}
