/**
 * Arranges the messages of a window into turns in which every result follows its call, whatever order they were stored in.
 *
 * 1. Calls and reasoning belong to the assistant, results to their call, and all else to the role of its message.
 * 2. A result belongs to the call that the log paired it with. If the window does not hold that call, it becomes text.
 * 3. Calls share a turn while none of them is answered: parallel calls, in one message or in several. Text that follows an
 *    answer in the same message begins a turn, as does an AI SDK `step-start`.
 * 4. Any other message is one turn; an empty one is none.
 */
import { PartRole, RoleKind, pairType, replacementKey, rowLinks, rowParts, type Link, type MessageRow, type Place, type ProjectionElement } from '../contexts/index.ts';
import { textContent } from './conversation.ts';
import type { AssistantTurn, Call, Content, ReasoningContent, SystemTurn, Turn, UserTurn } from './conversation.ts';
import { readContent } from './content.ts';
import type { StoredPart } from './content.ts';
import { CallIds } from './ids.ts';
import { isObject, stringOf } from './json.ts';
import type { JsonObject } from './json.ts';
import { fromPydantic } from './pydantic.ts';
import { decisionOf, readCall, readOutput } from './tools.ts';

export type WindowElement = Pick<ProjectionElement, 'source' | 'seq' | 'position' | 'row' | 'kept'>;

/** `tool`: text of a tool message that answers no call. It is shown as the user's, with a label. */
type Speaker = 'system' | 'user' | 'assistant' | 'tool';

/** Other names of the assistant's role. Unknown roles are the user's. */
const ASSISTANTS: ReadonlySet<string> = new Set(['model', 'ai', 'bot']);

/** A message and the part of it that makes a call. */
interface CallPlace {
  readonly place: Place;
  readonly index: number;
}

/** Adds messages to turns. A message changes earlier turns only by answering their calls. */
export class TurnBuilder {
  /** Turns that may still change. */
  readonly turns: Turn[] = [];
  /** A message refers to a call that may be in a settled turn: begin again with the window's first message. */
  isStale = false;
  private isSettled = false;
  private readonly ids = new CallIds();
  /** Calls of `turns` by message and part. */
  private readonly calls = new Map<Place, Map<number, Call>>();
  /** Newest call of each stored id, and the question of each approval. */
  private readonly newest = new Map<string, Call>();
  private readonly approvals = new Map<string, JsonObject>();
  /** The current message began the last turn or added to it. */
  private ownsLast = false;

  add({ source, seq, position, row, kept }: WindowElement): void {
    this.ownsLast = false;
    const place = source === 'message' ? seq : -replacementKey(row.version, position);
    const speaker = speakerOf(row);
    const links = new Map(rowLinks(row).map((link) => [link.part, link]));
    const shown = kept === null ? null : new Set(kept);
    for (const [index, { role, callId, start, end }] of rowParts(row).entries()) {
      if (shown?.has(index) === false) continue;
      const part = storedPart(row, start, end);
      // The id of an mcp_call names an approval, and its result is in the part itself.
      switch (part.kind === 'mcp_call' ? PartRole.none : role) {
        case PartRole.none:
          this.addOther(speaker, part);
          break;
        case PartRole.call:
          if (isApproval(part.kind)) this.approvals.set(callId, part.value);
          else this.addCall(part, callId, { place, index });
          break;
        case PartRole.both:
          this.addCallWithResult(part, callId, { place, index });
          break;
        case PartRole.result:
          if (isApproval(part.kind)) this.addDecision(part, callId);
          else this.addResult(part, links.get(index), callId);
      }
    }
  }

  /**
   * Removes and returns turns that only a late answer could still change. The rest begins where the speaker changes to the
   * assistant, so that every format renders the two apart.
   */
  settle(): readonly Turn[] {
    const { turns, calls, newest } = this;
    const count = turns.findLastIndex((turn, i) => changesSpeaker(turns[i - 1], turn));
    if (count === -1) return [];
    const settled = new Set<Turn>(turns.splice(0, count));
    // All calls of a message or none, since a result may belong to any of them.
    for (const [place, ofMessage] of calls) if ([...ofMessage.values()].some(({ turn }) => settled.has(turn))) calls.delete(place);
    for (const [id, { turn }] of newest) if (settled.has(turn)) newest.delete(id);
    this.isSettled = true;
    return [...settled];
  }

  private addOther(speaker: Speaker, part: StoredPart): void {
    const last = this.turns.at(-1);
    if (part.kind === 'step-start') {
      if (last?.role !== 'assistant') return;
      last.state = 'closed';
      this.ownsLast = false;
      return;
    }
    if (part.kind === 'mcp_call') {
      this.addCallWithResult(part, stringOf(part.value, 'id'), null);
      return;
    }
    // A message inside a part: an item of the Responses API, or what the user of the AI SDK said to a running agent.
    const isSteering = part.kind === 'steering-message';
    const inner = part.kind === 'message' ? part.value['content'] : isSteering ? part.value['parts'] : null;
    const content = typeof inner === 'string' ? [{ type: 'text', text: inner }] : inner;
    if (!Array.isArray(content) || !content.every(isObject)) {
      this.addContent(speaker, readContent(part));
      return;
    }
    const role = isSteering ? 'user' : stringOf(part.value, 'role');
    for (const value of content) this.addContent(role === '' ? speaker : speakerNamed(role), readContent({ kind: stringOf(value, 'type'), value, text: JSON.stringify(value) }));
  }

  private addContent(speaker: Speaker, reading: readonly (Content | ReasoningContent)[]): void {
    for (const item of reading) {
      if (item.type === 'reasoning' || speaker === 'assistant') this.assistantTurn().items.push(item);
      else if (speaker === 'tool' && item.type === 'text') this.userTurn().content.push(textContent(`[tool message without its call] ${item.text}`));
      else if (speaker !== 'system' || item.type === 'media') this.userTurn().content.push(item);
      else this.systemTurn().texts.push(item.text);
    }
  }

  private addCall(part: StoredPart, storedId: string, at: CallPlace | null): Call {
    const call = readCall(part, { id: this.ids.issue(storedId), storedId, turn: this.turnOfCall() });
    call.turn.items.push(call);
    this.ownsLast = true;
    this.newest.set(storedId, call);
    if (at === null) return call;
    const calls = this.calls.get(at.place) ?? new Map<number, Call>();
    this.calls.set(at.place, calls.set(at.index, call));
    return call;
  }

  private addCallWithResult(part: StoredPart, id: string, at: CallPlace | null): void {
    const call = this.addCall(part, id, at);
    call.outputs.push(readOutput(part));
    call.turn.state = 'answered';
  }

  private addResult(part: StoredPart, link: Link | undefined, callId: string): void {
    const calls = link === undefined ? undefined : this.calls.get(link.target);
    const named = calls?.get(link?.targetPart ?? -1);
    // An edit may have moved the call within its message.
    const linked = named?.storedId === callId ? named : [...(calls?.values() ?? [])].find(({ storedId }) => storedId === callId);
    if (linked === undefined) {
      this.isStale ||= this.isSettled;
      this.userTurn().content.push(textContent(`[tool result without its call] ${part.text}`));
      return;
    }
    // Calls of one message that share an id are answered in their order.
    const call = [...(calls?.values() ?? [])].find(({ storedId, outputs }) => storedId === linked.storedId && outputs.length === 0) ?? linked;
    call.outputs.push(readOutput(part));
    call.turn.state = 'closed';
  }

  private addDecision({ value }: StoredPart, approvalId: string): void {
    const request = this.approvals.get(approvalId) ?? {};
    const decision = decisionOf(value, request);
    if (decision === null) return;
    const call = this.newest.get(stringOf(request, 'toolCallId'));
    if (call !== undefined) call.decision ??= decision;
    else if (!decision.approved) this.isStale ||= this.isSettled;
  }

  private turnOfCall(): AssistantTurn {
    const last = this.turns.at(-1);
    if (last?.role !== 'assistant' || last.state === 'closed') return this.begin({ role: 'assistant', items: [], state: 'open', isFollowed: false });
    const isParallel = last.state === 'open' && last.items.some(({ type }) => type === 'call');
    return this.ownsLast || isParallel ? last : this.begin({ role: 'assistant', items: [], state: 'open', isFollowed: false });
  }

  private assistantTurn(): AssistantTurn {
    const last = this.turns.at(-1);
    return this.ownsLast && last?.role === 'assistant' && last.state === 'open' ? last : this.begin({ role: 'assistant', items: [], state: 'open', isFollowed: false });
  }

  private userTurn(): UserTurn {
    const last = this.turns.at(-1);
    return this.ownsLast && last?.role === 'user' ? last : this.begin({ role: 'user', content: [] });
  }

  private systemTurn(): SystemTurn {
    const last = this.turns.at(-1);
    return this.ownsLast && last?.role === 'system' ? last : this.begin({ role: 'system', texts: [] });
  }

  private begin<T extends Turn>(turn: T): T {
    const last = this.turns.at(-1);
    if (last?.role === 'assistant') last.isFollowed = true;
    this.turns.push(turn);
    this.ownsLast = true;
    return turn;
  }
}

function changesSpeaker(before: Turn | undefined, turn: Turn): boolean {
  const isAnswered = before?.role === 'user' || (before?.role === 'assistant' && before.items.some(({ type }) => type === 'call'));
  return isAnswered && turn.role === 'assistant' && turn.items.some(({ type }) => type !== 'reasoning');
}

/** Approvals say whether a call may run. They are not part of a request. */
function isApproval(kind: string): boolean {
  return kind === 'tool-approval-request' || kind === 'tool-approval-response' || kind === 'mcp_approval_request' || kind === 'mcp_approval_response';
}

function storedPart(row: MessageRow, start: number, end: number): StoredPart {
  const text = textOf(row.bytes, row.partsStart + start, row.partsStart + end);
  const value: unknown = JSON.parse(text);
  if (!isObject(value)) throw new Error('a stored part is not an object');
  return fromPydantic({ kind: String(pairType(value)), value, text });
}

function speakerOf(row: MessageRow): Speaker {
  switch (row.roleKind) {
    case RoleKind.system:
      return 'system';
    case RoleKind.assistant:
      return 'assistant';
    case RoleKind.user:
      return 'user';
    case RoleKind.tool:
      return 'tool';
    case RoleKind.other:
      return speakerNamed(String(JSON.parse(textOf(row.bytes, row.roleStart, row.roleEnd))));
  }
}

export function speakerNamed(role: string): Speaker {
  if (role === 'system' || role === 'developer') return 'system';
  // OpenAI's old name for tool messages.
  if (role === 'tool' || role === 'function') return 'tool';
  return role === 'assistant' || ASSISTANTS.has(role) ? 'assistant' : 'user';
}

function textOf(bytes: Uint8Array, start: number, end: number): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString('utf8');
}
