/** Contexts in memory for the tests of src/contexts: every command goes through its bytes, as in the log. */
import './seed.ts';
import assert from 'node:assert/strict';
import { partType } from '../../src/messages/part-types.ts';
import { classifyPart } from '../../src/messages/tool-parts.ts';
import { COMMAND_FORMAT, RoleKind, applyEntry, decodeCommand, decodeConfig, decodeHeader, encodeCommand, encodeHeader, explain, isVisible, projectView, setStamp, stampOf, windowNow, type Command, type CommandOf, type ContextConfig, type ContextHeader, type Explanation, type NewMessage, type Outcome, type Policy, type Reply, type RowKey, type Rows, type Table, usedTokens, needsCompaction, type WindowView, type ProjectionQuery } from '../../src/contexts/index.ts';
import { withRules } from '../../src/contexts/records/context-record.ts';

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export class MemoryRows implements Rows {
  readonly stored = new Map<string, Uint8Array>();
  readonly reads = new Map<Table, number>();
  /** Windows answered so far. */
  windows = 0;
  /** Format of the commands from now on. */
  format = COMMAND_FORMAT;
  /** The Raft index of every command, for the feed's `changeIndex`. */
  protected readonly index: number | undefined;
  /** The header decoded last. */
  #decoded: { readonly row: Uint8Array; readonly header: ContextHeader } | null = null;

  header(context: string): ContextHeader | undefined {
    const row = this.stored.get(`header|${context}|`);
    if (row === undefined) return undefined;
    if (this.#decoded?.row !== row) this.#decoded = { row, header: decodeHeader(row) ?? assert.fail('bad header row') };
    return this.#decoded.header;
  }

  config(context: string): ContextConfig | undefined {
    const row = isVisible(this.header(context)) ? this.stored.get(`config|${context}|`) : undefined;
    return row === undefined ? undefined : (decodeConfig(row) ?? assert.fail('bad config row'));
  }

  get(table: Table, context: string, key: RowKey): Uint8Array | undefined {
    this.reads.set(table, (this.reads.get(table) ?? 0) + 1);
    return this.stored.get(`${table}|${context}|${key}`);
  }

  /** Encodes, stamps, decodes, applies, stores. */
  run(command: Command, stampMs = 1_700_000_000_000): Outcome {
    const bytes = encodeCommand(command, this.format);
    setStamp(bytes, stampMs);
    const decoded = decodeCommand(bytes) ?? assert.fail('the command does not decode');
    const outcome = applyEntry(this, { command: decoded, stampMs: stampOf(bytes), format: this.format, index: this.index });
    for (const { table, context, key, value } of outcome.writes) {
      if (value === null) this.stored.delete(`${table}|${context}|${key}`);
      else this.stored.set(`${table}|${context}|${key}`, Uint8Array.from(value));
    }
    this.applied(command, outcome);
    if (outcome.header !== null) assert.deepEqual(outcome.header, this.header(command.context));
    return outcome;
  }

  /** Told once what came of a command is stored; for what is kept beside the rows. */
  protected applied(_command: Command, _outcome: Outcome): void {
    // Nothing is.
  }

  /** Forgets that the policy has cut, so that no refill follows. */
  withoutRefills(): void {
    this.stored.set('header|c|', Uint8Array.from(encodeHeader(withRules(this.head, { cutTokens: 0 }))));
  }

  /** The header of context `c`. */
  get head(): ContextHeader {
    return this.header('c') ?? assert.fail('there is no context c');
  }

  window(budgetTokens: number | null = null, full = false): Projection {
    const window = projected(this, 'c', windowNow(this, 'c') ?? assert.fail('there is no context c'), { budgetTokens, full });
    this.windows++;
    return window;
  }

  /** Shown messages as namesOf tells them. */
  shown(budgetTokens: number | null = null, full = budgetTokens === null): string {
    return namesOf(this.window(budgetTokens, full));
  }
}

/** Context `c` with these settings, after one append for each list. */
export function created(settings: Partial<ContextConfig> = {}, ...appends: (readonly NewMessage[])[]): MemoryRows {
  const rows = new MemoryRows();
  assert.deepEqual(rows.run(put(settings)).reply, { ok: true, type: 'put', created: true });
  for (const messages of appends) assert.equal(codeOf(rows.run(append(messages)).reply), 'ok');
  return rows;
}

/** Messages of a window: seqs, replacement messages as r0, r1 …; stripped ones with the kept part indices. */
export function namesOf({ elements }: Pick<Projection, 'elements'>): string {
  const name = (e: Projection['elements'][number]): string => (e.source === 'message' ? `${e.seq}` : `r${e.position}`);
  return elements.map((e) => (e.kept === null ? name(e) : `${name(e)}[${e.kept.join(' ')}]`)).join(',');
}

/** The explanation of the present window. */
export function explained(rows: MemoryRows, budgetTokens: number | null = null, page: { fromSeq?: number; limit?: number } = {}): Explanation {
  return explain(rows, 'c', windowNow(rows, 'c') ?? assert.fail(), { budgetTokens, full: false, fromSeq: 1, limit: 100, ...page });
}

export function put(settings: Partial<ContextConfig> = {}, rest: { ifConfigRevision?: number; mustExist?: boolean } = {}): Command {
  return { type: 'put', context: 'c', settings, ifConfigRevision: rest.ifConfigRevision ?? -1, mustExist: rest.mustExist ?? false };
}

export function append(messages: readonly NewMessage[], rest: { ifVersion?: number; key?: string; digest?: number; model?: string; rewindTo?: number; erase?: boolean; upsert?: boolean } = {}): CommandOf<'append'> {
  const { ifVersion = -1, key, digest = 1, model = '' } = rest;
  const idempotency = key === undefined ? null : { key, digest: new Uint8Array(16).fill(digest) };
  return { type: 'append', context: 'c', messages, ifVersion, idempotency, model, rewindTo: rest.rewindTo ?? -1, erase: rest.erase ?? false, upsert: rest.upsert ?? false, create: null };
}

/** Ends a draft with the messages of an append. */
export function finishDraft(draft: string, ...given: Parameters<typeof append>): Command {
  const { type: _type, context, ...fields } = append(...given);
  return { type: 'draft_finish', context, draft, append: fields };
}

export function compact(replacement: readonly NewMessage[], rest: { keepFromSeq?: number; ifVersion?: number } = {}): Command {
  return { type: 'compact', context: 'c', replacement, ifVersion: rest.ifVersion ?? -1, keepFromSeq: rest.keepFromSeq ?? 0, claim: null };
}

export function usage(version: number, inputTokens: number, toolTokens = 0): Command {
  return { type: 'usage', context: 'c', version, inputTokens, outputTokens: 0, cachedTokens: 0, toolTokens };
}

export const TOMBSTONE: Command = { type: 'tombstone', context: 'c' };

export function policy(change: Partial<Policy> = {}): Policy {
  return { strategy: 'last_n', limit: 400, skipKinds: [], targetRatio: 0.5, pin: true, ...change };
}

export type Part = Readonly<Record<string, unknown>> & { readonly type: string };
export const text = (content = 'hello'): Part => ({ type: 'text', text: content });
export const call = (id: string): Part => ({ type: 'tool_call', toolCallId: id });
export const result = (id: string): Part => ({ type: 'tool_result', toolCallId: id });
export const reasoning: Part = { type: 'reasoning', text: 'hm' };

const ROLE_KINDS = new Map<string, NewMessage['roleKind']>([
  ['system', RoleKind.system],
  ['developer', RoleKind.system],
  ['user', RoleKind.user],
  ['assistant', RoleKind.assistant],
  ['tool', RoleKind.tool],
]);

/** A message as the edge would describe it. `each`: tokens a part; `given`: the client's own token_count. */
export function message(role: string, parts: readonly Part[], counts: { each?: number; given?: number } = {}): NewMessage {
  const { each = 10, given } = counts;
  let textSoFar = '[';
  const infos = parts.map((part, i) => {
    if (i > 0) textSoFar += ', ';
    const start = encoder.encode(textSoFar).length;
    textSoFar += JSON.stringify(part);
    return { start, end: encoder.encode(textSoFar).length, kind: String(partType(part)), ...classifyPart(part, { role, parts }), tokens: each };
  });
  return {
    roleText: encoder.encode(JSON.stringify(role)),
    roleKind: ROLE_KINDS.get(role) ?? RoleKind.other,
    idText: new Uint8Array(0),
    partsText: encoder.encode(`${textSoFar}]`),
    metadataText: encoder.encode('{}'),
    parts: infos,
    tokens: given ?? each * parts.length,
    tokensGiven: given !== undefined,
  };
}

export const user = (tokens = 10): NewMessage => message('user', [text()], { each: tokens });
export const assistant = (...parts: Part[]): NewMessage => message('assistant', parts.length === 0 ? [text()] : parts);
export const tool = (...ids: string[]): NewMessage => message('tool', ids.map(result));
export const system = (tokens = 10): NewMessage => message('system', [text()], { each: tokens });

export function textOf(bytes: Uint8Array, start = 0, end = bytes.length): string {
  return decoder.decode(bytes.subarray(start, end));
}

export function codeOf(reply: Reply): string {
  return reply.ok ? 'ok' : reply.code;
}

/** A window with the figures that an answer derives from its view. */
export function projected(rows: Rows, context: string, view: WindowView, query: ProjectionQuery) {
  const { version, window, settings } = view;
  const projection = projectView(rows, context, view, query);
  const used = usedTokens(projection.countedTokens, settings);
  return {
    ...projection,
    version,
    configRevision: settings.revision,
    usedTokens: used,
    needsCompaction: needsCompaction(settings, window.tokens, settings),
    tokenBudget: settings.tokenBudget,
    overBudget: used > (query.budgetTokens ?? settings.tokenBudget),
    stableSinceVersion: window.stableSinceVersion,
  };
}

export type Projection = ReturnType<typeof projected>;
