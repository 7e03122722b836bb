/** Random messages, settings and usage reports. There are few texts and ids, so that they recur. */
import { createHash } from 'node:crypto';
import type {
  CallResult,
  ContextConfig,
  NewMessage,
  Policy,
  Usage,
} from '../../../src/contexts/index.ts';
import { message, reasoning, text, textOf, type Part } from '../../support/contexts-fixture.ts';
import { released } from './release.ts';
import { json, mostly, NO_BYTES, rowAt, since, some, type Scene } from './scene.ts';

const TEXTS = ['Yes', 'No', 'Grüße', 'long '.repeat(60)];
const CALL_IDS = ['a', 'b', 'c', 'd'];

export const FILES = TEXTS.map((words) => {
  const content = json(words);
  return { sha: createHash('sha256').update(content).digest('hex'), content };
});

function anyText(scene: Scene): Part {
  const { dice, habits } = scene;
  if (!dice.chance(habits.files)) return text(dice.pick(TEXTS));
  const { sha, content } = dice.pick(FILES);
  if (dice.chance(0.5)) return { type: 'image', data: `iVBORw0KGgoAAAAN\x01${sha}` };
  return text(`\x01${sha}:0:${content.length}`);
}

function callOf(id: string): Part {
  return { type: 'tool_call', toolCallId: id, toolName: id === 'a' ? 'kept' : 'other' };
}

function resultOf({ dice }: Scene, id: string): Part {
  return { type: 'tool_result', toolCallId: id, output: dice.pick(TEXTS) };
}

function made(scene: Scene, role: string, parts: readonly Part[]): NewMessage {
  const { dice, habits, person } = scene;
  const each = dice.pick([3, 10, 10, 25, 60, 200]);
  const isRepeatedId = dice.chance(0.03);
  const id = isRepeatedId ? `m_${dice.between(1, 20)}` : dice.name('m');
  return {
    ...message(role, parts, dice.chance(0.1) ? { each, given: dice.between(0, 80) } : { each }),
    idText: dice.chance(habits.ids) ? json(id) : NO_BYTES,
    ...since(scene, 2, 0.05, { givenMs: scene.nowMs + dice.between(-9e6, 1000) }),
    author: person,
  };
}

export function question(scene: Scene): NewMessage {
  return made(scene, 'user', [anyText(scene)]);
}

export function answer(scene: Scene): NewMessage {
  const { dice, habits } = scene;
  const thought = dice.chance(0.2) ? [reasoning] : [];
  if (!dice.chance(habits.tools)) return made(scene, 'assistant', [...thought, anyText(scene)]);
  const ids = some(scene, 1, 3, () => dice.pick(CALL_IDS));
  if (dice.chance(0.75)) return made(scene, 'assistant', [...thought, ...ids.map(callOf)]);
  const steps = ids.flatMap((id) => [{ type: 'step-start' }, callOf(id), resultOf(scene, id)]);
  return made(scene, 'assistant', [...steps, anyText(scene)]);
}

function results(scene: Scene, ids: readonly string[]): NewMessage {
  const parts = ids.map((id) => resultOf(scene, id));
  if (scene.dice.chance(0.7)) return made(scene, 'tool', parts);
  return made(scene, 'user', scene.dice.chance(0.5) ? parts : [...parts, anyText(scene)]);
}

export function systemPrompt(scene: Scene): NewMessage {
  return made(scene, 'system', [anyText(scene)]);
}

export function anyMessage(scene: Scene): NewMessage {
  const { dice, habits } = scene;
  if (dice.chance(0.01)) return { ...question(scene), tokens: released.TOKENS_MAX + 1 };
  if (dice.chance(0.1)) return made(scene, dice.pick(['model', 'note']), [anyText(scene)]);
  if (dice.chance(habits.tools / 2)) return results(scene, [dice.pick(CALL_IDS)]);
  return dice.pick([question, question, answer, answer, systemPrompt])(scene);
}

/** Messages that continue the conversation after `lastSeq`. */
export function nextMessages(scene: Scene, count: number, lastSeq = scene.header.lastSeq) {
  const row = rowAt(scene, lastSeq);
  let last = row && released.messageOf(row);
  const messages: NewMessage[] = [];
  while (messages.length < count) {
    last = scene.dice.chance(count > 8 ? 0.01 : 0.12) ? anyMessage(scene) : after(scene, last);
    messages.push(last);
  }
  return messages;
}

function after(scene: Scene, last: NewMessage | null): NewMessage {
  const { dice } = scene;
  if (last === null) return dice.chance(0.5) ? systemPrompt(scene) : question(scene);
  const { user, tool, assistant } = released.RoleKind;
  const calls = last.parts.filter(({ role }) => role === released.PartRole.call);
  const ids = calls.map(({ callId }) => callId).slice(dice.between(0, 4) === 0 ? 1 : 0);
  if (last.roleKind === assistant && ids.length > 0) return results(scene, ids);
  const isAsked = last.roleKind === user || last.roleKind === tool;
  return isAsked && dice.chance(0.8) ? answer(scene) : question(scene);
}

/** The message with the same id: unchanged, spelt differently, or with other content. */
export function variantOf(scene: Scene, before: NewMessage): NewMessage {
  const { dice } = scene;
  const role: string = JSON.parse(textOf(before.roleText));
  const parts: Part[] = JSON.parse(textOf(before.partsText));
  const withParts = (next: Part[]) => ({ ...made(scene, role, next), idText: before.idText });
  const changed = (part: Part): Part => {
    if (part.type === 'tool_result') return { ...part, output: dice.name('output') };
    return part.type === 'text' ? anyText(scene) : part;
  };
  return dice.pick<() => NewMessage>([
    () => before,
    () => ({ ...before, metadataText: json({ vote: dice.pick([0, 1, 'down']) }) }),
    () => withParts(parts.map(({ type, ...fields }) => ({ ...fields, type }))),
    () => withParts(parts.map(changed)),
    () => withParts(parts.map(changed)),
    () => withParts([...parts, callOf(dice.pick(CALL_IDS))]),
    () => withParts([...parts, resultOf(scene, dice.pick(CALL_IDS)), text()]),
    () => withParts(parts.slice(1)),
    () => ({ ...anyMessage(scene), idText: before.idText }),
  ])();
}

function anyPolicy(scene: Scene): Policy {
  const { dice, format } = scene;
  const strategies = ['last_n', 'skip_parts', 'manual', 'summary', 'summary'] as const;
  const strategy = dice.pick(strategies.slice(0, format >= 6 ? 5 : 3));
  const prices = { name: '', write: 1.25, read: 0.1, ttlSeconds: dice.pick([300, 3600]) };
  const savings = {
    cache: dice.chance(0.5) ? { ...prices, stepTokens: dice.pick([0, 400]) } : null,
    resultTokensMax: dice.pick([0, 40]),
    mask: dice.chance(0.5),
    keepTools: dice.pick([[], ['kept']]),
  };
  return {
    strategy,
    limit: dice.pick([4, 8, 20, 400, 10_000]),
    skipKinds: strategy === 'skip_parts' ? ['tool', 'reasoning'] : [],
    targetRatio: dice.pick([0.2, 0.5, 1]),
    pin: dice.chance(0.8),
    ...(strategy !== 'manual' && since(scene, 4, 0.4, { savings })),
    ...(strategy === 'summary' &&
      since(scene, 6, 0.3, { summary: { instructions: '', tokens: 30 } })),
    ...since(scene, 7, 0.3, { pinsFirstMessages: true }),
    ...since(scene, 7, 0.2, { recallTokens: 100 }),
  };
}

export function anyMetadata(scene: Scene): Uint8Array {
  const { dice } = scene;
  return json({
    ...(dice.chance(0.3) && { user_id: dice.pick(['ada', 'bob', 'cy']) }),
    ...(dice.chance(0.3) && { app: dice.pick(['shop', 'help']) }),
    ...(dice.chance(0.3) && { title: dice.pick(TEXTS) }),
    ...(dice.chance(0.2) && { root_context: dice.pick(['c', 'no\nid']) }),
  });
}

/** `share`: how likely each of the main settings is named. */
export function anySettings(scene: Scene, share: number): Partial<ContextConfig> {
  const { dice } = scene;
  const tokenBudget = mostly(scene, dice.pick([150, 300, 300, 800, 2000, 8000]), 0, 8000);
  const fit = { model: 'm', size: dice.pick([0, 900]), learntAt: 0, budget: dice.pick([250, 700]) };
  const app = { name: 'shop', followsTtl: true, followsPolicy: true, hasUpstream: false };
  return {
    ...since(scene, 1, share, { tokenBudget }),
    ...since(scene, 1, share, { policy: anyPolicy(scene) }),
    ...since(scene, 1, 0.4, { metadataText: anyMetadata(scene) }),
    ...since(scene, 1, 0.1, { triggerRatio: dice.pick([0.5, 0.9, 1]) }),
    ...since(scene, 1, 0.1, { model: dice.pick(['', 'm']) }),
    ...since(scene, 1, 0.25, { ttlSeconds: dice.pick([0, 5, 3600, 500_000]) }),
    ...since(scene, 5, 0.05, { dialect: 'other' }),
    ...since(scene, 7, 0.1, { fit, ...(dice.chance(0.5) && { tokenBudget: 0 }) }),
    ...since(scene, 8, 0.1, { app }),
  };
}

/** `call`: the id of a call that a node makes. */
export function anyUsage(scene: Scene, call?: string): Usage {
  const { dice, header } = scene;
  const factor = dice.pick([0.1, 1, 1, 1.3, 1.3, 3, 3, 6]);
  const counted = Math.ceil(header.window.tokens * factor) + dice.pick([1, 1, 50]);
  const inputTokens = mostly(scene, counted, 0, 5000, 2e9);
  const units = [{ name: 'cache_write_1h_tokens', count: dice.pick([0, 5]) }];
  const billing = {
    id: call ?? dice.pick(['', 'r1', 'r2', dice.name('r')]),
    provider: dice.pick(['', 'p']),
    tier: '',
    isNewest: call === undefined && dice.chance(0.3),
    isAside: dice.chance(0.1),
    passes: dice.chance(0.2) ? [{ model: '', units }] : [],
    ...(call !== undefined && { result: anyResult(scene) }),
  };
  const details = {
    calibrate: dice.chance(0.9),
    step: dice.pick([0, 0, 1]),
    model: dice.pick(['', 'm', 'n']),
    cacheWriteTokens: 0,
    refused: call === undefined && dice.chance(0.1),
    ...since(scene, 6, 0.1, { atMs: scene.nowMs - 5000 }),
    ...since(scene, 6, call === undefined ? 0.6 : 1, { billing }),
  };
  const anyVersion = dice.between(0, header.version + 1);
  return {
    version: dice.chance(0.75) ? header.version : anyVersion,
    inputTokens,
    outputTokens: dice.pick([0, 20]),
    cachedTokens: dice.pick([0, inputTokens >> 1]),
    toolTokens: dice.pick([0, 0, inputTokens >> 3]),
    ...since(scene, 5, call === undefined ? 0.7 : 1, { details }),
  };
}

function anyResult(scene: Scene): CallResult {
  const { dice } = scene;
  const status = dice.pick(['completed', 'completed', 'stopped', 'failed'] as const);
  return {
    status,
    isRefused: status === 'failed' && dice.chance(0.5),
    error: status === 'failed' ? { status: 500, code: '' } : null,
    firstTokenMs: dice.pick([-1, 30]),
    durationMs: 70,
    ...since(scene, 8, 0.2, { chargedNanos: 1234 }),
    ...since(scene, 9, 0.1, { counted: { inputTokens: 9, outputTokens: 2 } }),
  };
}
