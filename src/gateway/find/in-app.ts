/**
 * Finds the conversation of a call at an application's URL, and plans. The call waits for no
 * other, and a wrong guess costs only a copy:
 *
 *   1. a conversation that ends with the request's history goes on
 *   2. else the one that its answers single out goes on, is rewound by one exchange, or is forked
 *   3. else it begins one, in the family that has its history
 */
import { hash, randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { groupOf } from '../../base/context-id.ts';
import { GROUP_COUNT } from '../../base/constants.ts';
import { nullIfRefused, nullIfUnreadable, nullOn } from '../../base/errors.ts';
import { repeatIfUnknown } from '../../base/repeat-write.ts';
import { plainId } from '../../contexts/index.ts';
import type { Consistency } from '../../queries/index.ts';
import type { MarkHit, StoredMessage } from '../../service/index.ts';
import type { App, ModelCall } from '../call.ts';
import { keyOf, receiptOf } from '../end/receipt.ts';
import type { RunningCall } from '../parts.ts';
import { markAnswered, markStored } from '../plan/copied.ts';
import { planAfter, planOpening, type AppPlan } from '../plan/rewind-or-fork.ts';
import { keyedAnswer, SEARCHED_MAX } from '../plan/log-changes.ts';
import type { SentMessage } from '../protocols/spelling.ts';
import {
  answerSameQuestion,
  ownerOf,
  questionOf,
  sourcesOf,
  twinsOf,
} from './match-conversation.ts';
import type { Anchor, Candidate } from './match-conversation.ts';
import { fork, joinFamily, NEAR_MESSAGES, rootOf } from './family.ts';
import { isBusy } from './finding.ts';
import type { Findings, Found, PlannedTurn, Replay } from './finding.ts';
import { EMPTY_LOG, StoredConversation } from './stored-conversation.ts';
import { besideMark, marksIn, Trail } from './fingerprints.ts';

/** The conversations of one scope are in every eighth group, so that a search asks only those. */
const GROUP_STRIDE = 8;
/** A request that meets another one in its conversation is copied whole up to so many messages. */
const COPIED_MAX = 32;
const TRIES_MAX = 3;

/** A conversation as it was read for one of its anchors. */
interface Anchored extends Found {
  readonly anchor: Anchor;
  readonly last: StoredMessage;
}

export class AppSearch {
  readonly #running: RunningCall;
  readonly #call: ModelCall;
  readonly #app: App;
  readonly #messages: readonly SentMessage[];
  readonly #trail: Trail;
  readonly #firstGroup: number;
  /** The stored answers of the request, once they were looked for. */
  #hits: readonly MarkHit[] = [];

  /** Throws ApiError invalid_request. */
  constructor(running: RunningCall, app: App) {
    const { protocol, body } = running.call;
    this.#call = running.call;
    this.#app = app;
    this.#running = running;
    this.#messages = protocol.messagesOf(body);
    const earlier = { cache: running.parts.trails, api: protocol.path, prefixes: body.prefixes };
    this.#trail = new Trail(app.scope, this.#messages, earlier);
    this.#firstGroup = groupOf(app.scope) % GROUP_STRIDE;
  }

  /** Throws ApiError. */
  async *find(): Findings {
    try {
      yield* this.#call.isAside ? this.#findBilled() : this.#findStored();
    } catch (error) {
      // The request has its history, so it can do without a conversation that only the archive has.
      nullIfUnreadable(error);
    }
    if (!this.#call.isAside) return yield this.#openingInFamily();
    const conversation = this.#conversation(this.#newContext('aside'));
    yield { kind: 'aside', conversation, info: null, metadata: this.#app.metadata };
  }

  /** The conversation in whose bill a side request counts. */
  async *#findBilled(): Findings {
    const { steps } = this.#trail;
    const owner = await this.#ownerAmong(await this.#find(steps.flatMap(marksIn), 'linearizable'));
    const found = owner && (await this.#read(owner));
    if (found !== null) yield { kind: 'aside', ...found, isGuess: true };
  }

  async *#findStored(): Findings {
    const { steps } = this.#trail;
    const [newest] = steps;
    if (newest === undefined) return;
    // Nearly all calls end here, without asking a leader.
    const known = (await this.#find([newest.exact], 'stale')).filter(({ isLast }) => isLast);
    // Without a quorum a barrier fails cleanly, whereas the fate of a command stays unknown.
    const twins = this.#running.parts.mayRefuseWrites() ? [] : twinsOf(newest, known);
    const local = (await this.#append(twins, 'stale').next().catch(nullIfRefused))?.value;
    // Only the command of a turn checks all that was read.
    if (local?.kind === 'turn' && local.info !== null)
      yield { ...local, ifRevision: local.info.config_revision };
    yield* this.#append(twins);

    const marks = [...steps.flatMap(marksIn), ...steps.map(besideMark)];
    const hits = await this.#find(marks, 'linearizable');
    this.#hits = hits;
    const owner = await this.#ownerAmong(hits);
    yield* this.#append(twinsOf(newest, hits).filter(({ context }) => context !== owner?.context));
    if (owner !== null) yield* this.#goOn(owner);
    else if (hits.length === 0) await this.#claimAnonymous();
  }

  /** The chat may have begun before its user signed in. Erasing that user must find the beginning. */
  async #claimAnonymous(): Promise<void> {
    const { user_id, session_id } = this.#call.owner;
    // A single answer may be a greeting that visitors share.
    if (!user_id || (this.#trail.steps.length < 2 && !session_id)) return;
    const search = new AppSearch(this.#running, { ...this.#app, scope: this.#app.anonymousScope });
    const marks = search.#trail.steps.slice(0, 1).map(({ exact }) => exact);
    const [hit, other] = await search.#find(marks, 'linearizable');
    if (!hit?.isLast || other !== undefined) return;
    if ((await this.#conversation(hit.context).info())?.metadata['user_id']) return;
    const claim = () => this.#running.parts.store.patchMetadata(hit.context, { user_id });
    await repeatIfUnknown(claim).catch(nullOn('context_purged', 'context_tombstoned'));
  }

  /** An answer that speaks for a conversation alone, and is not borne out by it, does not count. */
  async #ownerAmong(hits: readonly MarkHit[], tries = 2): Promise<Candidate | null> {
    const owner = ownerOf(this.#trail.steps, hits);
    if (owner === null || (await this.#isBorneOut(owner))) return owner;
    const others = hits.filter(({ context }) => context !== owner.context);
    return tries > 1 ? this.#ownerAmong(others, tries - 1) : null;
  }

  async #isBorneOut(owner: Candidate): Promise<boolean> {
    if (owner.isSure) return true;
    const found = await this.#read(owner, NEAR_MESSAGES);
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

  #find(marks: readonly string[], consistency: Consistency) {
    const length = GROUP_COUNT / GROUP_STRIDE;
    const groups = Array.from({ length }, (_, i) => this.#firstGroup + i * GROUP_STRIDE);
    return this.#running.parts.store.marks.find({ groups, marks }, consistency);
  }

  /** Those of them that end with the request's newest answer. */
  async *#append(twins: readonly Candidate[], how?: Consistency): Findings {
    for (const twin of twins) {
      const found = await this.#read(twin, 0, how);
      if (found === null) continue;
      const earlier = this.#earlierAnswer(found);
      if (earlier !== null) return yield earlier;
      if (found.log.messages.at(-1) !== found.last) continue;
      const plan = planAfter(found.log, this.#requestIn(found));
      if (plan.kind === 'write') yield this.#turnIn(found, plan);
    }
  }

  /** Ends if the conversation no longer has any of the anchors. */
  async *#goOn(first: Candidate): Findings {
    let owner = first;
    for (let tries = 1; ; tries++) {
      const found = await this.#read(owner);
      if (found === null) return;
      const earlier = this.#earlierAnswer(found);
      if (earlier !== null) return yield earlier;
      // A request with a later answer of the conversation returns to a way that it has.
      const isKnown = owner.anchors.some(({ seq }) => seq > found.anchor.seq);
      const isOfChat = isKnown || 'session_id' in this.#call.owner;
      const request = this.#requestIn(found);
      if (!isOfChat && !(await joinFamily(this.#running, found, request)))
        return yield this.#opening(this.#messagesFor(null));
      const drafts = await found.conversation.openDrafts();
      if (isBusy(drafts, this.#call) || tries > TRIES_MAX) return yield this.#openingBeside(found);
      const plan = planAfter(found.log, request);
      if (plan.kind === 'branch') owner = await this.#fork(found, plan.atSeq);
      else yield { ...this.#turnIn(found, plan), replaces: drafts[0] };
    }
  }

  /** Reads the log from the first anchor that is still current, and `before` messages more. */
  async #read({ context, anchors }: Candidate, before = 0, how?: Consistency) {
    const conversation = this.#conversation(context);
    const info = await conversation.info(how);
    if (info === null) return null;
    for (const hit of anchors) {
      const count = info.last_seq - hit.seq + 1;
      if (count < 1 || count > SEARCHED_MAX) continue;
      const isBeside = this.#hits.some(({ mark }) => mark === besideMark(hit.step));
      const log = await conversation.logEnd(count + (isBeside ? NEAR_MESSAGES : before));
      const anchor = isBeside ? questionOf(hit, log, this.#messages) : hit;
      const last = log.messages.find(({ seq }) => seq === anchor?.seq);
      if (anchor && last) return { conversation, info, log, anchor, last };
    }
    return null;
  }

  /** The request's messages, as this conversation would store them. Null: a new one. */
  #messagesFor(context: string | null): readonly SentMessage[] {
    const elsewhere = this.#hits.filter((hit) => hit.context !== context);
    return markAnswered(this.#messages, this.#trail.steps, elsewhere);
  }

  #requestIn({ conversation, anchor: { seq, step } }: Anchored) {
    const mayWrite = this.#call.rights.includes('write');
    return { messages: this.#messagesFor(conversation.context), seq, end: step.end, mayWrite };
  }

  #earlierAnswer({ conversation, log }: Found): Replay | null {
    const key = keyOf(this.#call);
    const last = key && keyedAnswer(log, key, this.#call.body.digest);
    return last && receiptOf(last)?.isComplete ? { kind: 'replay', conversation, last } : null;
  }

  #turnIn(found: Anchored, plan: AppPlan): PlannedTurn {
    const { conversation, anchor, last } = found;
    const previous = receiptOf(last);
    const hasHistory = previous?.chain === anchor.step.chain;
    return {
      kind: 'turn',
      ...found,
      plan,
      messages: this.#messages,
      previous,
      own: { isExact: hasHistory && plan.hasPrompt, conversation },
      marksOf: marking(this.#trail, hasHistory),
      isGuess: true,
    };
  }

  /** A fork leaves out removed messages, so the anchor may have another seq there. */
  async #fork(found: Anchored, atSeq: number) {
    const { conversation, anchor, last } = found;
    const id = this.#newContext(`fork of ${conversation.context}`);
    await fork(this.#running, found, { id, atSeq });
    // The first attempt of this call may have added its answer.
    const count = this.#messages.length - anchor.step.end + NEAR_MESSAGES;
    const copy = (await this.#conversation(id).logEnd(count)).messages.findLast(
      (each) =>
        each.inserted_at === last.inserted_at &&
        isDeepStrictEqual(receiptOf(each), receiptOf(last)),
    );
    return { context: id, anchors: copy ? [{ ...anchor, seq: copy.seq }] : [], isSure: true };
  }

  /**
   * Another call is under way in the conversation. A copy of a long history for each such call would
   * grow with the square, so only its own exchange is stored. The next request brings that back.
   */
  #openingBeside(found: Anchored) {
    const { conversation, log, last } = found;
    const messages = markStored(log, this.#requestIn(found));
    const metadata = { ...this.#app.metadata, root_context: rootOf(found) };
    if (messages.length <= COPIED_MAX) return this.#opening(messages, { metadata });
    const newest = this.#trail.steps.find(({ end }) => end < messages.length);
    return this.#opening(messages.slice(newest?.end), {
      metadata: { ...metadata, continues: plainId(conversation.context) },
      previous: receiptOf(last),
      own: { isExact: false, conversation },
      marksOf: markingBeside(this.#trail),
    });
  }

  /** A history that several families have had joins none. */
  async #openingInFamily() {
    const reads = sourcesOf(this.#trail.steps, this.#hits).map(async (context) => {
      const conversation = this.#conversation(context);
      return rootOf({ conversation, info: await conversation.info() });
    });
    const [root, other] = new Set(await Promise.all(reads));
    const metadata = { ...this.#app.metadata, root_context: other ? undefined : root };
    return this.#opening(this.#messagesFor(null), { metadata });
  }

  /** Stores the messages in a conversation of their own. */
  async #opening(
    messages: readonly SentMessage[],
    changes: Partial<PlannedTurn> = {},
  ): Promise<PlannedTurn | Replay> {
    const conversation = this.#conversation(this.#newContext(''));
    // Only a key names a context that may exist: that of the first attempt.
    const info = this.#call.idempotencyKey === null ? null : await conversation.info();
    const log = info === null ? EMPTY_LOG : await conversation.logEnd(1);
    const found = { conversation, info, log };
    const earlier = this.#earlierAnswer(found);
    if (earlier !== null) return earlier;
    const [draft] = info === null ? [] : await conversation.openDrafts();
    const rewindTo = log.prompt.length + log.messages.length > 0 ? 0 : null;
    return {
      kind: 'turn',
      ...found,
      plan: { ...planOpening(messages), rewindTo },
      messages: this.#messages,
      replaces: draft,
      metadata: this.#app.metadata,
      own: { isExact: true, conversation },
      marksOf: marking(this.#trail, true),
      ...changes,
    };
  }

  #conversation(context: string): StoredConversation {
    return new StoredConversation(this.#running.parts.store, context, this.#call.client);
  }

  /** The same for each attempt of a call with a key. */
  #newContext(purpose: string): string {
    const app = this.#app;
    const key = this.#call.idempotencyKey;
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
function marking(trail: Trail, hasHistory: boolean): PlannedTurn['marksOf'] {
  return (answer) => {
    const marks = trail.answeredBy(answer);
    return { marks: marksIn(marks), chain: hasHistory ? marks.chain : undefined };
  };
}

function markingBeside(trail: Trail): PlannedTurn['marksOf'] {
  return (answer) => ({ marks: [besideMark(trail.answeredBy(answer))] });
}
