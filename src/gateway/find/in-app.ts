/**
 * Begins a call at an application's URL in the conversation that it belongs to. It waits for no
 * other call, and a wrong guess costs only a copy:
 *
 *   1. a conversation that ends with the request's history goes on
 *   2. else the one that its answers single out goes on, is rewound by one exchange, or is forked
 *   3. else it begins one
 */
import { hash, randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { groupOf, GROUP_COUNT } from '../../base/constants.ts';
import { ApiError, nullOn } from '../../base/errors.ts';
import { plainId } from '../../contexts/index.ts';
import type { ContextInfo, MarkHit, StoredMessage } from '../../service/index.ts';
import type { CallMeter } from '../../models/index.ts';
import { refusedBytes } from '../plan/budgets.ts';
import type { App, AppCall } from '../call.ts';
import { assertWaiting, type GatewayParts } from '../parts.ts';
import { earlierAnswer, SEARCHED_MAX, type LogEnd } from '../plan/named.ts';
import { receiptOf } from '../end/receipt.ts';
import type { SentMessage } from '../protocols/spelling.ts';
import { EMPTY_LOG, StoredConversation } from './stored-conversation.ts';
import { keyOf, TurnStart, type OpenTurn, type OwnHistory, type Replay } from '../begin/turn.ts';
import { markAnswered, markStored } from '../plan/copied.ts';
import { answerSameQuestion, ownerOf, twinsOf, type Anchor, type Candidate } from './evidence.ts';
import { planAfter, planOpening, type AppPlan } from '../plan/in-app.ts';
import { besideMark, marksIn, Trail, type Step } from './trail.ts';

/** The conversations of one scope are in every eighth group, so that a search asks only those. */
const GROUP_STRIDE = 8;
/** A request that meets another one in its conversation is copied whole up to so many messages. */
const COPIED_MAX = 32;
const TRIES_MAX = 3;
/** So far back the question of an answer is looked for. */
const ANSWER_MESSAGES_MAX = 64;
/** The conversation has ended since it was found. */
const GONE = ['context_not_found', 'context_purged', 'context_tombstoned'];

type Begun = OpenTurn | Replay;

/** A conversation as it was read for one of its anchors. */
interface Found {
  readonly context: string;
  readonly conversation: StoredConversation;
  readonly info: ContextInfo;
  readonly log: LogEnd;
  readonly anchor: Anchor;
  readonly last: StoredMessage;
}

interface Running {
  readonly abort: AbortController;
  readonly meter: CallMeter;
}

export class AppStart {
  readonly #parts: GatewayParts;
  readonly #call: AppCall;
  readonly #running: Running;
  readonly #messages: readonly SentMessage[];
  readonly #trail: Trail;
  readonly #firstGroup: number;
  /** The stored answers of the request, once they were looked for. */
  #hits: readonly MarkHit[] = [];

  /** Throws ApiError invalid_request. */
  constructor(parts: GatewayParts, call: AppCall, running: Running) {
    const { protocol, body, app } = call;
    this.#parts = parts;
    this.#call = call;
    this.#running = running;
    this.#messages = protocol.messagesOf(body.fields);
    this.#trail = new Trail(app.scope, this.#messages);
    this.#firstGroup = groupOf(app.scope) % GROUP_STRIDE;
  }

  /** Throws ApiError. */
  async run(): Promise<Begun> {
    const { steps } = this.#trail;
    const [newest] = steps;
    if (newest === undefined) return this.#open();
    // Nearly all calls end here, without asking a leader.
    const known = (await this.#find([newest.exact], 'stale')).filter(({ isLast }) => isLast);
    const appended = await this.#append(twinsOf(newest, known)).catch(
      nullOn('archive_unavailable'),
    );
    if (appended !== null) return appended;

    const marks = [...steps.flatMap(marksIn), ...steps.map(besideMark)];
    const hits = await this.#find(marks, 'linearizable');
    this.#hits = hits;
    // The request has its history, so it can do without a conversation that only the archive has.
    const begun = await this.#goOnAmong(newest, hits).catch(nullOn('archive_unavailable'));
    return begun ?? this.#open();
  }

  async #goOnAmong(newest: Step, hits: readonly MarkHit[]): Promise<Begun | null> {
    const owner = await this.#ownerAmong(hits);
    const twins = twinsOf(newest, hits).filter(({ context }) => context !== owner?.context);
    return (await this.#append(twins)) ?? (owner && this.#goOn(owner));
  }

  /** An answer that speaks for a conversation alone, and is not borne out by it, does not count. */
  async #ownerAmong(hits: readonly MarkHit[]): Promise<Candidate | null> {
    const { steps } = this.#trail;
    const owner = ownerOf(steps, hits);
    if (owner === null || (await this.#isBorneOut(owner))) return owner;
    const other = ownerOf(
      steps,
      hits.filter(({ context }) => context !== owner.context),
    );
    return other !== null && (await this.#isBorneOut(other)) ? other : null;
  }

  async #isBorneOut(owner: Candidate): Promise<boolean> {
    if (owner.isSure) return true;
    const found = await this.#read(owner, ANSWER_MESSAGES_MAX);
    if (found === null) return false;
    const { log, anchor, last } = found;
    const stored = log.messages.filter(({ seq }) => seq <= anchor.seq);
    const sent = this.#messages.slice(0, anchor.step.end);
    if (answerSameQuestion(stored, sent)) return true;
    const onlyAppends = this.#trail.steps.length === 1 && log.messages.at(-1) === last;
    // Programs open their chats with a welcome that a model may have said too.
    const mayBeWelcome =
      !sent.some(({ role }) => role === 'user') && stored.filter(receiptOf).length === 1;
    return onlyAppends && !mayBeWelcome;
  }

  #find(marks: readonly string[], consistency: 'stale' | 'linearizable') {
    const length = GROUP_COUNT / GROUP_STRIDE;
    const groups = Array.from({ length }, (_, i) => this.#firstGroup + i * GROUP_STRIDE);
    return this.#parts.store.marks.find({ groups, marks }, consistency);
  }

  /** Null unless one of them ends with the request's newest answer. */
  async #append(twins: readonly Candidate[]): Promise<Begun | null> {
    for (const twin of twins) {
      const found = await this.#read(twin);
      if (found === null) continue;
      // Without a key, the same request may be another chat's.
      const earlier = this.#call.idempotencyKey === null ? null : this.#earlierAnswer(found);
      if (earlier !== null) return earlier;
      if (found.log.messages.at(-1) !== found.last) continue;
      const plan = this.#planIn(found);
      const begun = plan.kind === 'write' ? await this.#beginIn(found, plan, null) : null;
      if (begun !== null) return begun;
    }
    return null;
  }

  /** Null if the conversation no longer has any of the anchors. */
  async #goOn(owner: Candidate, tries = 1): Promise<Begun | null> {
    const { body, isRetry } = this.#call;
    const found = await this.#read(owner);
    if (found === null) return null;
    const earlier = this.#earlierAnswer(found);
    if (earlier !== null) return earlier;
    const [draft, other] = await found.conversation.openDrafts();
    const isFirstAttempt =
      isRetry && other === undefined && draft?.metadata['request'] === body.digest;
    if ((draft !== undefined && !isFirstAttempt) || tries > TRIES_MAX)
      return this.#openBeside(found);
    const plan = this.#planIn(found);
    if (plan.kind === 'branch') {
      const context = await this.#fork(found.context, plan.atSeq);
      const anchors = await this.#anchorsInFork(context, found);
      return this.#goOn({ ...owner, context, anchors }, tries + 1);
    }
    return (await this.#beginIn(found, plan, draft?.draft ?? null)) ?? this.#goOn(owner, tries + 1);
  }

  /** Reads the log from the first anchor that is still current, and `before` messages more. */
  async #read({ context, anchors }: Candidate, before = 0): Promise<Found | null> {
    const conversation = new StoredConversation(this.#parts.store, context, this.#call.client);
    const info = await conversation.info();
    if (info === null) return null;
    for (const anchor of anchors) {
      const count = info.last_seq - anchor.seq + 1;
      if (count < 1 || count > SEARCHED_MAX) continue;
      const log = await conversation.logEnd(count + before);
      const last = log.messages.find(({ seq }) => seq === anchor.seq);
      if (last !== undefined) return { context, conversation, info, log, anchor, last };
    }
    return null;
  }

  /** The request's messages, as this conversation would store them. Null: a new one. */
  #messagesFor(context: string | null): readonly SentMessage[] {
    const elsewhere = this.#hits.filter((hit) => hit.context !== context);
    return markAnswered(this.#messages, this.#trail.steps, elsewhere);
  }

  #planIn({ context, log, anchor }: Found) {
    const mayWrite = this.#call.rights.includes('write');
    return planAfter(log, {
      messages: this.#messagesFor(context),
      seq: anchor.seq,
      end: anchor.step.end,
      mayWrite,
    });
  }

  #earlierAnswer({ context, log, info }: Pick<Found, 'context' | 'log' | 'info'>): Replay | null {
    const { body, isRetry } = this.#call;
    const request = {
      digest: body.digest,
      key: keyOf(this.#call),
      isRetry,
      arrivalSeq: info.last_seq,
    };
    const last = earlierAnswer(log, request);
    return last !== undefined && receiptOf(last)?.isComplete === true
      ? { kind: 'replay', context, last }
      : null;
  }

  /** Null if the conversation has changed since it was read. */
  async #beginIn(found: Found, plan: AppPlan, replaces: string | null): Promise<Begun | null> {
    const { context, conversation, info, log, anchor, last } = found;
    const hasHistory = receiptOf(last)?.chain === anchor.step.chain;
    const start = this.#startIn(context, conversation);
    try {
      const copies = await start.copiesOf(plan, { log, lastSeq: info.last_seq });
      const begun = await start.begin(
        { ...plan, copies },
        { info, replaces, arrivalVersion: info.version },
      );
      if (begun?.kind !== 'turn') return begun;
      const own = this.#ownHistory(found, hasHistory && plan.hasPrompt);
      const { freshCount } = receiptOf(last) ?? {};
      return { ...begun, own, freshCount, marksOf: marking(this.#trail, hasHistory) };
    } catch (error) {
      if (error instanceof ApiError && GONE.includes(error.code)) return null;
      throw error;
    }
  }

  #ownHistory({ conversation, last }: Found, isExact: boolean): OwnHistory {
    const tooLongAt = refusedBytes(this.#call, receiptOf(last));
    return { isExact, count: this.#messages.length, tooLongAt, conversation };
  }

  async #fork(source: string, atSeq: number): Promise<string> {
    const { client, creating } = this.#call;
    await assertWaiting(this.#call, this.#running.abort.signal);
    const id = this.#newContext(`fork of ${source}`);
    await creating(id, () => this.#parts.store.fork(source, { id, atSeq, metadata: null }, client));
    return id;
  }

  /** A fork leaves out removed messages, so the anchor may have another seq there. */
  async #anchorsInFork(context: string, { anchor: { step }, last }: Found): Promise<Anchor[]> {
    const fork = new StoredConversation(this.#parts.store, context, this.#call.client);
    // The first attempt of this call may have added its answer.
    const log = await fork.logEnd(this.#messages.length - step.end + ANSWER_MESSAGES_MAX);
    const copy = log.messages.findLast(
      ({ inserted_at, metadata }) =>
        inserted_at === last.inserted_at && isDeepStrictEqual(metadata, last.metadata),
    );
    return copy === undefined ? [] : [{ step, seq: copy.seq }];
  }

  /** Stores the whole request in a conversation of its own. */
  async #open(messages = this.#messagesFor(null)): Promise<Begun> {
    const begun = await this.#create(messages, this.#call.app.metadata);
    if (begun.kind !== 'turn') return begun;
    const own = {
      isExact: true,
      count: this.#messages.length,
      conversation: begun.conversation,
    };
    return { ...begun, own, marksOf: marking(this.#trail, true) };
  }

  /**
   * Another call is under way in the conversation. A copy of a long history for each such call would
   * grow with the square, so only its own exchange is stored. The next request brings that back.
   */
  async #openBeside(found: Found): Promise<Begun> {
    const { context, log, anchor } = found;
    const request = { messages: this.#messagesFor(context), seq: anchor.seq, end: anchor.step.end };
    const messages = markStored(log, request);
    if (messages.length <= COPIED_MAX) return this.#open(messages);
    const metadata = { ...this.#call.app.metadata, continues: plainId(context) };
    const begun = await this.#create(messages.slice(this.#trail.steps[0]?.end), metadata);
    if (begun.kind !== 'turn') return begun;
    return { ...begun, own: this.#ownHistory(found, false), marksOf: markingBeside(this.#trail) };
  }

  async #create(messages: readonly SentMessage[], metadata: App['metadata']): Promise<Begun> {
    const context = this.#newContext('');
    const conversation = new StoredConversation(this.#parts.store, context, this.#call.client);
    // Only a key names a context that may exist: that of the first attempt.
    const info = this.#call.idempotencyKey === null ? null : await conversation.info();
    const log = info === null ? EMPTY_LOG : await conversation.logEnd(1);
    const earlier = info === null ? null : this.#earlierAnswer({ context, log, info });
    if (earlier !== null) return earlier;
    const [draft] = info === null ? [] : await conversation.openDrafts();
    const rewindTo = log.prompt.length + log.messages.length > 0 ? 0 : null;
    const state = {
      info,
      replaces: draft?.draft ?? null,
      arrivalVersion: info?.version ?? 0,
      metadata,
    };
    const begun = await this.#startIn(context, conversation).begin(
      { ...planOpening(messages), rewindTo },
      state,
    );
    if (begun !== null) return begun;
    throw new ApiError('conflict', 'Another call with this Idempotency-Key has just begun. Retry.');
  }

  #startIn(context: string, conversation: StoredConversation): TurnStart {
    this.#call.app.noteContext(context);
    return new TurnStart(
      this.#parts,
      { ...this.#call, context },
      { ...this.#running, conversation, replaysRemoved: true },
    );
  }

  /** The same for each attempt of a call with a key. */
  #newContext(purpose: string): string {
    const { app, idempotencyKey: key } = this.#call;
    const seed = key === null ? randomUUID() : `${app.scope} ${app.caller} ${key} ${purpose}`;
    for (let i = 0; ; i++) {
      const id = app.contextNamed(hash('sha256', `${i} ${seed}`).slice(0, 20));
      if (groupOf(id) % GROUP_STRIDE !== this.#firstGroup) continue;
      this.#call.ownIds.push(id);
      return id;
    }
  }
}

/** Outside the class, so that a call that waits for its model keeps no message. */
function marking(trail: Trail, hasHistory: boolean): NonNullable<OpenTurn['marksOf']> {
  return (answer) => {
    const marks = trail.answeredBy(answer);
    return { marks: marksIn(marks), chain: hasHistory ? marks.chain : undefined };
  };
}

function markingBeside(trail: Trail): NonNullable<OpenTurn['marksOf']> {
  return (answer) => ({ marks: [besideMark(trail.answeredBy(answer))] });
}
