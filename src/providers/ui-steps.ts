/**
 * Steps of the AI SDK's UI messages, which `ui_steps=true` returns as they were stored. The SDK's own
 * convertToModelMessages then gives the provider its hosted tools, citations and item ids back.
 */
import { PartRole, type MessageRow } from '../contexts/index.ts';
import { encryptedOf, gatewaySeal, isOpaque, isUnsent, optionsOf } from './content.ts';
import { isBlank } from './conversation.ts';
import type { AssistantItem, AssistantTurn, Call, ProviderFormat, UiStep } from './conversation.ts';
import { isObject, objectOf, quote, stringOf, textBlock, withMembers } from './json.ts';
import type { JsonObject, StoredPart } from './json.ts';
import { omissionsOf } from './omissions.ts';
import { metadataOf, type MessagePart } from './stored-parts.ts';
import { UNANSWERED } from './tools.ts';

export const NO_STEPS: ReadonlyMap<number, UiStep> = new Map();

/**
 * The parts of an answer, without OpenAI's item ids if it broke off. OpenAI stores only complete
 * responses, and refuses references to the items of others (github.com/vercel/ai/issues/8811).
 * A client's result can continue such an answer, so the broken step may be any of its steps.
 */
export function withoutLostItems(parts: MessagePart[], row: MessageRow): MessagePart[] {
  // A hosted call is referred to by its own id. Claude takes its calls by their content.
  const refers = ({ text, value, callId }: MessagePart): boolean =>
    text.includes('"itemId"') ||
    (value['providerExecuted'] === true && !/^(srv|mcp)toolu_/.test(callId));
  if (parts[0]?.kind !== 'step-start' || !parts.some(refers)) return parts;
  const isBroken =
    parts.at(-1)?.kind === 'reasoning' ||
    parts.some(({ value }) => stringOf(value, 'state').endsWith('streaming')) ||
    'unfinished' in metadataOf(row);
  if (!isBroken) return parts;
  return parts.map((part) => {
    if (!refers(part)) return part;
    const text = withMembers(part.text, (name, json) =>
      name.endsWith('roviderMetadata') ? optionsOf({ ...part, kind: '' }, [name]) || null : json,
    );
    return { ...part, text, value: JSON.parse(text) as JsonObject, isLost: true };
  });
}

/** The steps that the window shows whole, by the indices of their parts. `shown` null: all parts. */
export function uiSteps(
  parts: readonly MessagePart[],
  shown: ReadonlySet<number> | null,
  { stampMs }: MessageRow,
): ReadonlyMap<number, UiStep> {
  const runs: MessagePart[][] = [];
  for (const part of parts) {
    if (part.kind === 'step-start' || part.kind === 'steering-message') runs.push([]);
    else if (!isUnsent(part.kind)) runs.at(-1)?.push(part);
  }
  const steps = new Map<number, UiStep>();
  for (const run of runs) {
    if (!run.every((part) => isUiPart(part) && shown?.has(part.index) !== false)) continue;
    const step = { parts: run, stampMs };
    for (const { index } of run) steps.set(index, step);
  }
  return steps;
}

function isUiPart(part: MessagePart): boolean {
  const { kind, value, role } = part;
  if ('providerOptions' in value || (part.isLost && value['providerExecuted'] === true))
    return false;
  if (role === PartRole.call || role === PartRole.both) {
    const isNamed = kind.startsWith('tool-') || stringOf(value, 'toolName') !== '';
    const isTool = kind.startsWith('tool-') || kind === 'dynamic-tool';
    return isTool && isNamed && /^(input|approval|output)-/.test(stringOf(value, 'state'));
  }
  if (role !== PartRole.none) return false;
  if (kind === 'text' || kind === 'reasoning') return typeof value['text'] === 'string';
  if (kind === 'file' || kind === 'reasoning-file')
    return stringOf(value, 'mediaType') !== '' && /^(data|https?):/.test(stringOf(value, 'url'));
  return kind === 'custom' && isOpaque(part);
}

/** A call that the provider has run, or has asked the user about. */
export function isHosted({ value, role }: MessagePart): boolean {
  return value['providerExecuted'] === true && (role === PartRole.both || 'approval' in value);
}

/** Whether Claude reads a part of a UI message differently with `ui_steps` and without. */
export function dependsOnUiSteps(part: MessagePart): boolean {
  const { role, value } = part;
  if (role === PartRole.none) return optionsOf(part).includes('"citations"');
  const { state, output = '', providerExecuted } = value;
  if (providerExecuted === true) return true;
  if (state === 'output-available') return typeof output === 'string' && isBlank(output);
  return state !== 'output-error' && state !== 'input-available';
}

/** Whether an answer was written from a window with `ui_steps`; null if it names no window. */
export function sawUiSteps(row: MessageRow): boolean | null {
  const window = objectOf(metadataOf(row), 'fastpaca_window');
  return window === null ? null : window['ui_steps'] === true;
}

/**
 * The turn as a UI message, if anything of it is sent. Null if it must be translated.
 * `outputOf`: the result of a call as the SDK's ToolResultOutput.
 */
export function uiMessages(
  turn: AssistantTurn,
  format: ProviderFormat,
  outputOf: (call: Call) => string,
): string[] | null {
  const { step, items } = turn;
  if (step === undefined || items.some(needsTranslation)) return null;
  const omitted = omissionsOf(turn, format);
  // OpenRouter's provider repeats the reasoning of an answer in its first call.
  if ([...omitted.keys()].some(({ part }) => part !== null && gatewaySeal(part) !== ''))
    return null;
  const byIndex = new Map(items.map((item) => [item.origin.index, item]));
  const sent = step.parts.flatMap((part) => {
    const item = byIndex.get(part.index);
    // Without its id, OpenAI takes reasoning only by its encrypted content.
    if (part.isLost && part.kind === 'reasoning' && encryptedOf(part) === '') return [];
    // Reasoning without content is no item, but has the id that OpenAI wants before the next one.
    if (item === undefined) return part.kind === 'reasoning' ? [{ part, text: part.text }] : [];
    const text = omitted.has(item) ? null : partText(item, part, outputOf);
    return text === null ? [] : [{ part, text }];
  });
  while (sent.at(-1)?.part.kind === 'reasoning') sent.pop();
  if (sent.length === 0) return [];
  const time = new Date(step.stampMs).toISOString();
  const parts = sent.map(({ text }) => text).join(',');
  return [`{"role":"assistant","inserted_at":"${time}","parts":[${parts}]}`];
}

function needsTranslation(item: AssistantItem): boolean {
  if (item.type !== 'call') return false;
  const { part, results, isServed, thoughtSignature } = item;
  if (results.some((result) => result !== part)) return true;
  if (part.value['providerExecuted'] === true && !isServed) return true;
  return thoughtSignature !== undefined && !part.text.includes('"thoughtSignature"');
}

/** Null: the part is left out. */
function partText(
  item: AssistantItem,
  part: StoredPart,
  outputOf: (call: Call) => string,
): string | null {
  if (item.type === 'text' && item.isChanged === true) return textBlock(item.text);
  if (item.type !== 'call') return withValues(part.text, {});
  const { turn, decision, isServed, outputs } = item;
  const { state, isModelOutput, output } = part.value;
  // As convertToModelMessages does when it has the later messages too.
  if (state === 'input-streaming' || (state === 'approval-requested' && turn.next !== null))
    return null;
  const values: Record<string, string> = isServed ? {} : { toolCallId: `"${item.id}"` };
  const isDecided = decision !== null && (turn.next === null || !decision.approved);
  if (!isServed && outputs.length === 0 && !isDecided)
    Object.assign(values, { state: '"output-error"', errorText: quote(UNANSWERED.text) });
  const content = outputs.flatMap((each) => (each.form === 'content' ? each.content : []));
  if (isModelOutput === true && isObject(output) && content.some(({ isChanged }) => isChanged))
    values['output'] = outputOf(item);
  return withValues(part.text, values);
}

/** The object with these members, given as JSON texts. Also replaces lone surrogates. */
function withValues(object: string, values: Readonly<Record<string, string>>): string {
  const rest = withMembers(object, (name, value) => (Object.hasOwn(values, name) ? null : value));
  const added = Object.entries(values).map(([name, value]) => `,"${name}":${value}`);
  return `${rest.slice(0, -1)}${added.join('')}}`;
}
