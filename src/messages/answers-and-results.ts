/** Tells the model's messages and its tools' results in a request. */
import type { JsonObject } from '../base/json.ts';
import { speakerNamed } from './roles.ts';
import { classifyPart, PartRole } from './tool-parts.ts';

interface Message {
  readonly role: string;
  readonly parts: readonly JsonObject[];
}

export function isAnswer(message: Message | undefined): boolean {
  return message !== undefined && speakerNamed(message.role) === 'assistant';
}

export function hasResults(message: Message | undefined): boolean {
  if (message === undefined || isAnswer(message)) return false;
  return message.parts.some((part) => classifyPart(part, message).role === PartRole.result);
}
