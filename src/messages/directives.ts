/**
 * Directives: messages that change the model's settings or tools for the rest of a conversation.
 * They outlast cuts, and are no part of the system prompt.
 * Apply reads these rules, so a change of them needs a new command format.
 */
import { asObject, isObject, type JsonObject } from '../base/json.ts';
import { speakerNamed } from './roles.ts';

/** Anthropic's blocks, and an item of OpenAI's Responses API. */
const TOOL_CHANGES: readonly unknown[] = ['tool_addition', 'tool_removal', 'additional_tools'];
const CONFIGURATION = 'configuration_update';

interface Message {
  readonly role: string;
  readonly parts: readonly JsonObject[];
  /** A stored message has its spelling here, and one of a request in `spelt`. */
  readonly metadata?: JsonObject;
  readonly spelt?: { readonly message: JsonObject } | undefined;
}

export interface SettingChange {
  /** A later change with the same subject supersedes it. */
  readonly subject: string;
  readonly value?: unknown;
  readonly isOfTools?: true;
}

export function isDirectiveKind(kind: unknown): boolean {
  return kind === CONFIGURATION || TOOL_CHANGES.includes(kind);
}

export function isDirective(message: Message): boolean {
  return settingChanges(message).length > 0;
}

export function settingChanges({ role, parts, metadata, spelt }: Message): SettingChange[] {
  const changes = parts.filter(({ type }) => isDirectiveKind(type)).flatMap(changesOfPart);
  if (speakerNamed(role) !== 'system') return changes;
  const { output_config, tools } =
    spelt?.message ?? asObject(asObject(metadata?.['fastpaca_spelling'])['message']);
  if (Array.isArray(tools)) changes.push({ subject: JSON.stringify(tools), isOfTools: true });
  return [...changes, ...changesOfGroups({ output_config })];
}

function changesOfPart(part: JsonObject): SettingChange[] {
  const { type, tool, tools } = part;
  if (type === CONFIGURATION) return changesOfGroups(part);
  return [{ subject: JSON.stringify([type, tool ?? tools]), isOfTools: true }];
}

/** `{"reasoning":{"effort":"low"}}` has the subject `reasoning.effort`. */
function changesOfGroups(groups: JsonObject): SettingChange[] {
  return Object.entries(groups).flatMap(([group, settings]) => {
    if (!isObject(settings)) return [];
    // A null may leave the setting as it is, so it supersedes no value.
    return Object.entries(settings).map(([name, value]) => ({
      subject: `${group}.${name}${value === null ? ' null' : ''}`,
      value,
    }));
  });
}

/**
 * The places of the directives that still count, ascending: the newest of each subject. The oldest
 * of equal changes of tools stays too, because a removal may name the tool that it has defined.
 */
export function directivesInForce(messages: Iterable<readonly [number, Message]>): number[] {
  const newest = new Map<string, number>();
  const oldest: number[] = [];
  for (const [place, message] of messages) {
    for (const { subject, isOfTools } of settingChanges(message)) {
      if (isOfTools && !newest.has(subject)) oldest.push(place);
      newest.set(subject, place);
    }
  }
  return [...new Set([...oldest, ...newest.values()])].toSorted((a, b) => a - b);
}
