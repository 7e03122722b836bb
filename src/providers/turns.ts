/**
 * Arranges the messages of a window into turns in which every result follows its call, whatever order they were stored in.
 *
 * 1. Calls and reasoning belong to the assistant, results to their call, and all else to the role of its message.
 * 2. A result belongs to the step that the log paired it with (src/messages/call-pairs.ts). If the window lacks its call, it becomes text.
 *    A later result of a background call (src/messages/must-keep.ts) keeps its place instead, in a turn of the user.
 * 3. Calls share a turn while none of them is answered: parallel calls, in one message or in several. Text that follows an
 *    answer in the same message begins a turn, as does an AI SDK `step-start`.
 * 4. A call that the provider runs itself keeps its result in the answer. If the conversation goes on without that result, it
 *    becomes an ordinary call.
 * 5. Reasoning shares a turn with the message that it led to. Any other message is one turn; an empty one is none.
 * 6. A system note keeps its place. Where a format has no system messages, it is text of the user.
 */
import { isDirective } from '../messages/directives.ts';
import { fitsWithoutId } from '../messages/call-pairs.ts';
import { isAsyncCall, isContinuedResult, isRunningResult } from '../messages/must-keep.ts';
import { NOTES } from '../messages/notes.ts';
import { speakerNamed, type Speaker } from '../messages/roles.ts';
import { NO_ID } from '../messages/tool-parts.ts';
import { PartRole, RoleKind, isReasoning, replacementKey, rowLinks, rowParts, type Link, type Place, type ProjectionElement, type WindowRead } from '../contexts/index.ts';
import { isBlank, isClientCall, isSigned, noteText, textContent } from './conversation.ts';
import type { Answered, AssistantItem, AssistantTurn, Call, Content, LaterResult, Origin, ProviderFormat, ReasoningContent, Source, SystemChange, SystemTurn, Turn, UiStep, UserTurn } from './conversation.ts';
import { isAnswerOfClaude, isUnsent, readContent, signatureOf } from './content.ts';
import type { Dialect } from '../messages/dialects.ts';
import { ownPartsOf } from './formats/own-blocks.ts';
import { isForOneTurn, isToolChange } from './formats/system-changes.ts';
import { CallIds } from './ids.ts';
import { objectOf, stringOf } from './json.ts';
import type { JsonObject, StoredPart } from './json.ts';
import { sentItems } from './omissions.ts';
import { Opening } from './system-prompt.ts';
import { Origins } from './origins.ts';
import { RequestFiles, retype, type Slot } from './request-files.ts';
import type { ShownElement } from './result-notes.ts';
import { SignedThinking } from './signed-thinking.ts';
import { joinPassages } from './spelling/passages.ts';
import { innerMessage, metadataOf, partAt, rawPartsOf, roleOf, speakerOf } from './stored-parts.ts';
import type { MessagePart } from './stored-parts.ts';
import { decisionOf, readCall, readOutput, resultText } from './tools.ts';
import { isHosted, NO_STEPS, sawUiSteps, uiSteps, withoutLostItems } from './ui-steps.ts';

export type WindowElement = Pick<ProjectionElement, 'source' | 'seq' | 'position' | 'row' | 'kept' | 'shrunk' | 'isLegacy'> & ShownElement & {
  /** The message as it was spelt for the window's format, if the window keeps that. */
  readonly spelt?: Source | null;
};

/** The message that is being added. */
interface Message {
  readonly place: Place;
  readonly speaker: Speaker;
  readonly isDeveloper: boolean;
  readonly isOfClaude: boolean;
  readonly isLegacy: boolean;
  readonly isSpelt: boolean;
  /** Whether a part that no reader knows came in the window's format. */
  readonly isOwn: (part: StoredPart) => boolean;
  /** A directive in a format without system messages. It keeps its place, even beside the system prompt. */
  readonly isDirective: boolean;
  readonly read: WindowRead | undefined;
  /** It tells where each of the model's answers begins. */
  readonly hasSteps: boolean;
  /** The steps that are not translated, by the indices of their parts. */
  readonly steps: ReadonlyMap<number, UiStep>;
  readonly links: ReadonlyMap<number, Link>;
  /** Indices of the signed parts whose history is unchanged. */
  readonly unchanged: ReadonlySet<number>;
  /** The call that a tool's message without an id answers. All its parts are the result. */
  answered?: Call;
}

/** Adds messages to turns. A message changes earlier turns only by answering their calls, or by outdating their thinking. */
export class TurnBuilder {
  /** Turns that may still change. */
  readonly turns: Turn[] = [];
  /** A message may have changed a settled turn: begin again with the window's first message. */
  isStale = false;
  /**
   * So far, no exchange (a question and all up to the next one) depends on another. That rules out reasoning, files, steps,
   * approvals, ids that had to change, and results that do not directly follow their calls.
   */
  isPlain: boolean;
  /** Turns that begin an exchange and an append, with the seq of their message. */
  readonly questions = new WeakMap<Turn, number>();
  readonly format: ProviderFormat;
  readonly dialect: Dialect;
  /** Absent where no thinking is bound to what precedes it. */
  readonly thinkingLayout: ProviderFormat['thinkingLayout'];
  private readonly ids: CallIds;
  private readonly origins = new Origins();
  private readonly opening = new Opening();
  private readonly thinking: SignedThinking;
  private readonly files: RequestFiles;
  private answers = 0;
  /** Number of the first assistant's turn that is not settled; 0 while nothing is. */
  private firstUnsettled = 0;
  /** Calls of `turns` by message and part. */
  private readonly calls = new Map<Place, Map<number, Answered<Call>>>();
  /** The calls of the current step by stored id, and for each call those of its id and step. */
  private readonly step = new Map<string, Answered<Call>[]>();
  private readonly parallel = new WeakMap<Call, readonly Answered<Call>[]>();
  /** Calls that the provider has yet to run. */
  private readonly serving = new Set<Answered<Call>>();
  /** Newest call of each stored id, and the question of each approval. */
  private readonly newest = new Map<string, Call>();
  private readonly approvals = new Map<string, JsonObject>();
  /** The current message began the last turn or added to it. */
  private ownsLast = false;
  /** Messages of one append have the same stamp. */
  private writtenMs = -1;
  /** Turns that the current message has added to. */
  private readonly touched = new Set<Turn>();
  /** The current message has a part that is invalid in its place. */
  private isMended = false;
  /** Turns of translated notes that leave with the user's next message, and the number of the answer after each. */
  private readonly expiring = new Map<Turn, number>();

  constructor(format: ProviderFormat, dialect: Dialect) {
    this.format = format;
    this.dialect = dialect;
    this.thinkingLayout = dialect.hasTemplate === true ? undefined : format.thinkingLayout;
    this.isPlain = format.rendersTurnsAlone === true && dialect.name === 'none' && dialect.keepsSpelling !== true;
    this.ids = new CallIds(format.idUnitsMax);
    this.thinking = new SignedThinking(this.thinkingLayout);
    this.files = new RequestFiles(format);
  }

  /** `unchanged`: see Prompts.unchanged. */
  add(element: WindowElement, unchanged: ReadonlySet<number>, read?: WindowRead): void {
    const { source, seq, position, row, kept, isLegacy = false } = element;
    this.touched.clear();
    this.isMended = false;
    this.opening.beginMessage(seq, row, read);
    if (row.roleKind === RoleKind.user) this.step.clear();
    const infos = rowParts(row);
    const shown = kept === null ? null : new Set(kept);
    const speaker = speakerOf(row);
    if (speaker === 'user' || speaker === 'tool') this.clearNotes();
    const stored = withoutLostItems(infos.flatMap((info, index) => (shown?.has(index) === false && speaker !== 'assistant' ? [] : [partAt(row, info, index, isLegacy)])), row);
    const parts = shown === null ? (this.format.itemsOf?.(stored, row) ?? stored) : stored;
    const hasSteps = parts[0]?.kind === 'step-start';
    const keepsSteps = this.dialect.keepsUiSteps === true;
    const message: Message = {
      place: source === 'message' ? seq : -replacementKey(row.version, position),
      speaker,
      isDeveloper: speaker === 'system' && roleOf(row) === 'developer',
      isOfClaude: speaker === 'assistant' && isAnswerOfClaude(parts),
      isLegacy,
      isSpelt: element.spelt != null,
      isOwn: ownPartsOf(row, this.format),
      isDirective: speaker === 'system' && !this.format.hasSystemMessages && element.spelt != null && isDirective({ role: speaker, parts: parts.map(({ value }) => value), spelt: element.spelt }),
      read,
      hasSteps,
      steps: hasSteps && keepsSteps && speaker === 'assistant' ? uiSteps(parts, shown, row) : NO_STEPS,
      links: new Map(rowLinks(row).map((link) => [link.part, link])),
      unchanged,
    };
    const isSameAppend = row.writtenMs === this.writtenMs;
    this.writtenMs = row.writtenMs;
    if (!isSameAppend) this.thinking.beginAppend();
    if (unchanged.size > 0) this.thinking.isOfOtherSteps = ((hasSteps ? sawUiSteps(row) : false) ?? keepsSteps) !== keepsSteps;
    this.ownsLast = this.origins.beginMessage(seq, infos[0]) && this.ownsLast && speaker === 'assistant' && this.continuesAnswer(parts, isSameAppend);
    const isNewAnswer = speaker === 'assistant' && !this.ownsLast;
    if (isNewAnswer && this.serving.size > 0) this.abandonUnless(parts.filter(({ index }) => shown?.has(index) !== false));
    const metadata = speaker === 'system' && !isLegacy && !message.isSpelt ? metadataOf(row) : null;
    const { change, rest } = this.splitChange(parts, metadata);
    for (const part of rest) {
      if (shown?.has(part.index) === false) this.skipPart(part);
      else if (part.role !== PartRole.none || !isUnsent(part.kind)) this.addPart(message, part, this.origins.next(part, speaker, row));
    }
    if (change !== null) this.begin({ role: 'system', texts: [], isDeveloper: false, isNote: true, change });
    else if (metadata !== null && isForOneTurn(rawPartsOf(row), metadata)) this.expireTouched();
    if (this.dialect.keepsSpelling === true) this.addSource(message, element);
    if (hasSteps) this.isPlain = false;
    if (this.isPlain && seq > 0 && row.roleKind === RoleKind.user && !isSameAppend) this.markQuestion(seq);
    // Versions of earlier releases stay as they were shown. Their files leave with the next message.
    if (!isLegacy) this.fitFiles();
    if (this.thinking.takeFirstChanged() < this.firstUnsettled) this.isStale = true;
  }

  /** A system message's change of tools or settings, and the parts outside it. The text of an opening message is the system prompt. */
  private splitChange(parts: readonly MessagePart[], metadata: JsonObject | null): { change: SystemChange | null; rest: readonly MessagePart[] } {
    if (metadata === null || this.dialect.hasTemplate === true) return { change: null, rest: parts };
    const isPrompt = !this.opening.isNote && !isForOneTurn(parts.map(({ value }) => value), metadata);
    const change = this.format.changeIn?.(isPrompt ? parts.filter(isToolChange) : parts, metadata) ?? null;
    if (change === null) return { change, rest: parts };
    return { change, rest: isPrompt ? parts.filter((part) => !isToolChange(part)) : [] };
  }

  private expireTouched(): void {
    this.isPlain = false;
    for (const turn of this.touched) this.expiring.set(turn, this.answers + 1);
  }

  private clearNotes(): void {
    for (const [note, turn] of this.expiring) {
      // A note that no model has read yet is meant for this message.
      if (turn > this.answers) continue;
      this.expiring.delete(note);
      const index = this.turns.lastIndexOf(note);
      if (index === -1) this.isStale = true;
      else this.turns.splice(index, 1);
      this.thinking.outdate({ turn });
    }
  }

  private markQuestion(seq: number): void {
    const [turn] = this.touched;
    if (this.touched.size === 1 && turn?.role === 'user') this.questions.set(turn, seq);
  }

  /**
   * Takes the place of adding plain exchanges whose calls have these ids. A question must follow. Removes and returns all turns
   * before them: these and the exchanges count as settled.
   */
  skipExchanges(callIds: readonly string[]): readonly Turn[] {
    for (const id of callIds) if (this.ids.issue(id) !== id) this.isStale = true;
    this.calls.clear();
    this.newest.clear();
    this.writtenMs = -1;
    this.firstUnsettled = this.answers + 1;
    return this.turns.splice(0);
  }

  private addSource(message: Message, { spelt = null, kept, shrunk = [] }: WindowElement): void {
    if (this.touched.size === 0) {
      if (spelt === null || kept !== null) return;
      // A message of which no translation shows anything needs a turn too.
      if (message.speaker === 'assistant') this.touched.add(this.assistantTurn());
      else if (message.speaker === 'system' && !message.isDirective) this.systemTurn(message, this.opening.isNote);
      else this.userTurn();
    }
    const passage = joinPassages(this.touched);
    if (spelt !== null) passage.sources.push(spelt);
    passage.isWhole &&= spelt !== null && kept === null && !this.isMended;
    passage.isShortened ||= shrunk.length > 0;
  }

  /**
   * Removes and returns turns that only a late answer could still change. The rest begins where the speaker changes to the
   * assistant, so that every format renders the two apart.
   */
  settle(): readonly Turn[] {
    const { turns, calls, newest } = this;
    const [served] = this.serving;
    const lastNumber = served?.turn.number ?? this.answers;
    const count = turns.findLastIndex((turn, i) => turn.role === 'assistant' && turn.number <= lastNumber && this.changesSpeaker(turns[i - 1], turn));
    const first = turns[count];
    if (first?.role !== 'assistant') return [];
    const settled = new Set<Turn>(turns.splice(0, count));
    // All calls of a message or none, since a result may belong to any of them.
    for (const [place, ofMessage] of calls) if ([...ofMessage.values()].some(({ turn }) => settled.has(turn))) calls.delete(place);
    for (const [id, { turn }] of newest) if (settled.has(turn)) newest.delete(id);
    this.firstUnsettled = first.number;
    return [...settled];
  }

  private changesSpeaker(before: Turn | undefined, turn: AssistantTurn): boolean {
    if (turn.passage !== undefined && turn.passage === before?.passage) return false;
    const isAnswered = before?.role === 'user' || (before?.role === 'assistant' && sentItems(before, this.format).some(isClientCall));
    return isAnswered && sentItems(turn, this.format).length > 0;
  }

  /** Whether a message of the assistant is part of the same answer as the message before it. */
  private continuesAnswer(parts: readonly MessagePart[], isSameAppend: boolean): boolean {
    const last = this.turns.at(-1);
    if (last?.role !== 'assistant' || last.state !== 'open') return false;
    const end = last.items.at(-1);
    if (this.format.itemsOf !== undefined) return isSameAppend || end?.type !== 'call';
    if (end?.type === 'reasoning' && end.isAccepted === true) return true;
    if (this.thinkingLayout === undefined || this.thinkingLayout === 'chat') return false;
    if (isSameAppend && last.isOfClaude) return true;
    // Thinking that more thinking follows in another append is of an answer that broke off.
    return end?.type === 'reasoning' && (end.encrypted !== '' || (isSigned(end) && !parts.some(({ kind }) => isReasoning(kind))));
  }

  /** A part of an answer that skip_parts took out. */
  private skipPart(part: MessagePart): void {
    this.origins.skip();
    if (!isReasoning(part.kind)) return this.thinking.alter();
    // Later thinking stays valid only if the turns stay as they were, and no block is missing between others.
    if (readContent(part).length > 0) this.assistantTurn();
    if (signatureOf(part) !== '') this.thinking.outdate();
  }

  private addPart(message: Message, part: MessagePart, origin: Origin): void {
    const { kind, role, callId } = part;
    this.thinking.follow(part, message);
    if (isApproval(kind)) this.isPlain = false;
    const isAnswer = message.speaker === 'assistant' || part.isItem === true;
    // The id of an mcp_call names an approval, and its result is in the part itself.
    const isUnpaired = role === PartRole.none || isApproval(kind) || kind === 'mcp_call' || (this.dialect.keepsSpelling === true && isServedWithoutId(part));
    // Where an answer consists of items, its blocks return within their message item.
    const isOwnBlock = isAnswer && role === PartRole.none && this.format.itemsOf === undefined && message.isOwn(part);
    const isVerbatim = isAnswer && isUnpaired && this.format.isVerbatim?.(part) === true;
    const isDetachedCall = kind === 'mcp_call' && origin.isDetached;
    if (isOwnBlock || (isVerbatim && !isDetachedCall)) {
      this.push(message, { type: 'verbatim', part, origin });
    } else if (kind === 'mcp_call') {
      this.addCall(message, { ...part, role: PartRole.both, callId: stringOf(part.value, 'id') }, origin);
    } else if (role === PartRole.none && message.answered !== undefined) {
      message.answered.results.push(part);
      this.addOutput(message, message.answered, part);
    } else if (role === PartRole.none) {
      this.addOther(message, part, origin);
    } else if (role === PartRole.result) {
      this.step.clear();
      if (isApproval(kind)) this.addDecision(part, callId);
      else this.addResult(message, part, origin);
    } else if (role === PartRole.call && isApproval(kind)) {
      this.approvals.set(callId, part.value);
    } else {
      this.addCall(message, part, origin);
    }
  }

  private addOther(message: Message, part: StoredPart, origin: Origin): void {
    const last = this.turns.at(-1);
    if (part.kind === 'step-start') {
      if (last?.role !== 'assistant') return;
      last.state = 'closed';
      this.ownsLast = false;
      return;
    }
    const { role, parts } = innerMessage(part);
    const named = role === undefined ? message : { ...message, speaker: speakerNamed(role), isDeveloper: role === 'developer' };
    for (const inner of parts) this.addContent(named, inner, origin);
  }

  private addContent(message: Message, part: StoredPart, origin: Origin): void {
    const { speaker } = message;
    for (const item of readContent(part)) {
      if (item.type === 'reasoning') this.push(message, Object.assign(item, { origin }, this.judged(item)));
      else if (speaker === 'assistant') this.push(message, Object.assign(item, { origin }));
      else if (speaker === 'tool' && item.type === 'text') this.userTurn().content.push(textContent(`[tool message without its call] ${item.text}`));
      else if (speaker !== 'system' || item.type === 'media') this.addUserContent(message, item.type === 'text' && item.text === part.text && (message.isSpelt || message.isOwn(part)) ? { ...item, isPart: true } : item);
      else this.addSystemText(message, item.text);
    }
  }

  /** An open model reads the text of any reasoning, and nothing of what is sealed for another. */
  private judged(item: ReasoningContent): Pick<ReasoningContent, 'isAccepted'> {
    const { format, dialect } = this;
    if (dialect.hasTemplate !== true || format.acceptsPlain === undefined) return {};
    if (!isBlank(item.text)) return { isAccepted: format.acceptsPlain(item, dialect) };
    return isSigned(item) || item.encrypted !== '' ? { isAccepted: false } : {};
  }

  private addSystemText(message: Message, text: string): void {
    const isNote = message.isDirective || (!message.isLegacy && this.opening.isNote);
    if (!isNote || this.format.hasSystemMessages) return void this.systemTurn(message, isNote).texts.push(text);
    this.thinking.rewrite();
    this.userTurn().content.push(noteText(text));
  }

  private push(message: Message, item: AssistantItem, turn = this.assistantTurn()): void {
    this.thinking.add(item, turn, message.unchanged.has(item.origin.index));
    if (item.type !== 'text' && item.type !== 'call') this.isPlain = false;
    turn.isOfClaude ||= message.isOfClaude;
    const step = message.steps.get(item.origin.index);
    if (step !== turn.step) turn.step = turn.items.length === 0 ? step : undefined;
    turn.items.push(item);
    this.touched.add(turn);
    this.ownsLast = true;
    if (item.type === 'media' || item.type === 'verbatim') this.followFile(message, { items: turn.items, index: turn.items.length - 1, turn: turn.number });
  }

  private addUserContent(message: Message, item: Content): void {
    const { content } = this.userTurn();
    content.push(item);
    if (item.type === 'media' || item.part?.kind === 'document') this.followFile(message, { items: content, index: content.length - 1, turn: this.answers });
  }

  private addOutput(message: Message, { outputs, turn }: Call, result: StoredPart): void {
    const output = readOutput(result, this.format.ownBlocksOf?.(result));
    outputs.push(output);
    this.touched.add(turn);
    if (output.form === 'content') for (const index of output.content.keys()) this.followFile(message, { items: output.content, index, turn: turn.number });
  }

  private followFile({ isLegacy, isSpelt, read }: Message, slot: Slot): void {
    this.isPlain = false;
    if (!isLegacy && !isSpelt && retype(slot)) this.thinking.rewrite();
    this.files.add(slot, read);
  }

  private fitFiles(): void {
    for (const { items, index, turn } of this.files.fit(this.answers)) {
      const note = items[index];
      this.thinking.outdate(note !== undefined && 'origin' in note ? { item: note.origin.number } : { turn: turn + 1 });
      this.thinking.rewrite();
      this.isStale ||= turn < this.firstUnsettled;
    }
  }

  private addCall(message: Message, part: MessagePart, origin: Origin): void {
    const { callId: storedId, index, role } = part;
    const turn = this.turnOfCall(message);
    const results = role === PartRole.both ? [part] : [];
    const call: Answered<Call> = { type: 'call', id: this.ids.issue(storedId), storedId, turn, part, origin, results, outputs: [], isServed: false, ...readCall(part) };
    call.isServed = role === PartRole.call && call.id === storedId && this.format.serves?.(call, null) === true;
    if (call.id !== storedId || call.isServed) this.isPlain = false;
    const isKept = message.steps.has(index);
    if (call.isServed) this.serving.add(call);
    else call.isServed = isKept && isHosted(part);
    this.push(message, call, turn);
    if (role === PartRole.both) this.addOutput(message, call, part);
    this.newest.set(storedId, call);
    const parallel = this.step.get(storedId) ?? [];
    parallel.push(call);
    this.step.set(storedId, parallel);
    this.parallel.set(call, parallel);
    // Claude may think between the calls of one step.
    const isInStep = isKept || (message.isOfClaude && message.hasSteps && part.value['providerExecuted'] !== true);
    if (role === PartRole.both && !isInStep) turn.state = 'answered';
    if (part.kind !== 'mcp_call') this.calls.set(message.place, (this.calls.get(message.place) ?? new Map<number, Answered<Call>>()).set(index, call));
  }

  private addResult(message: Message, part: MessagePart, origin: Origin): void {
    const linked = this.callOf(message, part);
    const call = linked !== undefined && isOpen(linked) ? linked : (this.callWithoutId(part) ?? linked);
    if (call === undefined || call !== linked || call.turn !== this.turns.at(-1)) this.isPlain = false;
    // A tool message that has no id and answers no call is ordinary text.
    if (call === undefined && part.kind === 'text' && part.callId === NO_ID && !message.links.has(part.index)) return this.addOther(message, part, origin);
    if (call === undefined) {
      this.isStale ||= this.firstUnsettled > 0;
      this.isMended = true;
      this.thinking.alter();
      this.userTurn().content.push(textContent(`${NOTES.orphan} ${part.text}`));
      return;
    }
    const after = this.backgroundOf(call);
    if (after !== null) return this.addLaterResult(call, part, after);
    this.isStale ||= call.turn.number < this.firstUnsettled;
    if (part.kind === 'text' && part.callId === NO_ID && message.speaker === 'tool') message.answered = call;
    call.results.push(part);
    this.addOutput(message, call, part);
    if (this.serving.has(call) && this.format.serves?.(call, part) === true) {
      this.serving.delete(call);
      this.push(message, { type: 'verbatim', part, origin });
      return;
    }
    if (this.serving.has(call)) this.abandon(call);
    if (message.speaker === 'assistant' || call.results.length > 1) this.thinking.alter();
    this.thinking.outdate({ turn: call.turn.number + 1 });
    call.turn.state = 'closed';
  }

  /** Null if a result of this call belongs directly behind it. */
  private backgroundOf({ results: [first], part, turn }: Call): LaterResult['after'] | null {
    if (first !== undefined && isRunningResult(first.value)) return 'running';
    if (first !== undefined && isContinuedResult((first.native ?? first).value)) return 'continued';
    return isAsyncCall(part.value) && turn !== this.turns.at(-1) ? 'async' : null;
  }

  private addLaterResult(call: Call, result: StoredPart, after: LaterResult['after']): void {
    this.isPlain = false;
    this.isMended ||= call.id !== call.storedId;
    // Results for the newest answer may still follow. One passage keeps them all in their order.
    const at = this.turns.findLastIndex(({ role }) => role === 'assistant');
    const answer = this.turns[at];
    const awaits = (item: AssistantItem): boolean => isClientCall(item) && isOpen(item) && !isAsyncCall(item.part.value);
    if (answer?.role === 'assistant' && answer.items.some(awaits)) for (const turn of this.turns.slice(at)) this.touched.add(turn);
    const output = readOutput(result, this.format.ownBlocksOf?.(result));
    const state = isRunningResult(result.value) ? ', still running' : output.form !== 'denied' && output.failed ? ', failed' : '';
    const text = `${NOTES.later} ${call.name} (${call.id}${state}): ${resultText(output, () => false)}`;
    this.userTurn().content.push({ ...textContent(text), later: { call: { ...call, results: [result], outputs: [output] }, after } });
  }

  private callOf({ links, place }: Message, { index, callId }: MessagePart): Answered<Call> | undefined {
    const link = links.get(index);
    // An edit does not pair a result with a call of the same message.
    const calls = this.calls.get(link?.target ?? place);
    const named = calls?.get(link?.targetPart ?? -1);
    const ofId = [...(calls?.values() ?? [])].filter(({ storedId }) => storedId === callId);
    // An edit may have moved the call within its message.
    const linked = named?.storedId === callId ? named : (ofId.find(isOpen) ?? ofId[0]);
    // Links of earlier command formats name the calls of a step in reverse order.
    const call = linked && (this.parallel.get(linked)?.find(isOpen) ?? ofId.find(isOpen) ?? linked);
    const takesMore = link !== undefined && call?.isServed === false;
    return takesMore || call?.results.length === 0 ? call : undefined;
  }

  private callWithoutId({ callId }: MessagePart): Answered<Call> | undefined {
    const last = this.turns.at(-1);
    return last?.role === 'assistant' ? last.items.filter(isClientCall).find((call) => isOpen(call) && fitsWithoutId(callId, call.name)) : undefined;
  }

  private addDecision({ value }: StoredPart, approvalId: string): void {
    const request = this.approvals.get(approvalId) ?? {};
    const decision = decisionOf(value, request);
    if (decision === null) return;
    const call = this.newest.get(stringOf(request, 'toolCallId'));
    if (call === undefined) this.isStale ||= !decision.approved && this.firstUnsettled > 0;
    else if (call.decision === null) {
      call.decision = decision;
      if (!decision.approved && call.results.length === 0) this.thinking.outdate({ turn: call.turn.number + 1 });
    }
  }

  /** Claude's next answer has the result of a server tool, or calls that its code makes (platform.claude.com, "Server tools"). */
  private abandonUnless(parts: readonly MessagePart[]): void {
    const resumed = new Set(parts.flatMap(({ role, callId, value }) => (role === PartRole.result ? [callId] : [stringOf(objectOf(value, 'caller') ?? {}, 'tool_id')])));
    for (const call of this.serving) {
      if (call.part.kind === 'program' || resumed.has(call.id)) continue;
      this.abandon(call);
      this.thinking.alter();
    }
  }

  private abandon(call: Answered<Call>): void {
    this.serving.delete(call);
    call.isServed = false;
    this.thinking.outdate({ item: call.origin.number });
  }

  private turnOfCall({ isOfClaude }: Message): AssistantTurn {
    const last = this.turns.at(-1);
    if (last?.role !== 'assistant' || last.state === 'closed') return this.beginAnswer();
    const isParallel = !isOfClaude && last.state === 'open' && last.items.some(isClientCall);
    // A request between the two messages had a result for the earlier calls.
    if (isParallel && !this.ownsLast) this.thinking.alter();
    return this.ownsLast || isParallel ? last : this.beginAnswer();
  }

  private assistantTurn(): AssistantTurn {
    const last = this.turns.at(-1);
    return this.ownsLast && last?.role === 'assistant' && last.state === 'open' ? last : this.beginAnswer();
  }

  private beginAnswer(): AssistantTurn {
    this.thinking.beginAnswer(this.turns.at(-1));
    this.answers += 1;
    return this.begin({ role: 'assistant', items: [], state: 'open', number: this.answers, isOfClaude: false, next: null });
  }

  private userTurn(): UserTurn {
    for (const call of this.serving) this.abandon(call);
    const last = this.turns.at(-1);
    return this.ownsLast && last?.role === 'user' ? last : this.begin({ role: 'user', content: [] });
  }

  private systemTurn({ isDeveloper }: Message, isNote: boolean): SystemTurn {
    this.thinking.addSystemText();
    const last = this.turns.at(-1);
    return this.ownsLast && last?.role === 'system' ? last : this.begin({ role: 'system', texts: [], isDeveloper, isNote });
  }

  private begin<T extends Turn>(turn: T): T {
    const last = this.turns.at(-1);
    // A message of the user comes before a change (formats/system-changes.ts).
    if (last?.role === 'assistant') last.next = 'change' in turn ? 'user' : turn.role;
    if (turn.role !== 'system') this.opening.close();
    this.turns.push(turn);
    this.touched.add(turn);
    this.ownsLast = true;
    return turn;
  }
}

function isOpen({ results }: Call): boolean {
  return results.length === 0;
}

/** xAI gives the calls that it has run itself an empty `call_id`. */
function isServedWithoutId({ kind, value }: StoredPart): boolean {
  return value['call_id'] === '' && kind.endsWith('_call') && kind !== 'function_call' && kind !== 'custom_tool_call';
}

/** Approvals say whether a call may run. They are not part of a request. */
function isApproval(kind: string): boolean {
  return kind === 'tool-approval-request' || kind === 'tool-approval-response' || kind === 'mcp_approval_request' || kind === 'mcp_approval_response';
}
