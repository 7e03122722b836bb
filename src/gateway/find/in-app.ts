/**
 * Finds the conversation of a call at an application's URL. Such a request names none, but it
 * repeats earlier answers, which the store has indexed (fingerprints.ts). The first rule that
 * applies decides:
 *
 *   1. A conversation ends with exactly the request's history, up to its newest known answer:
 *      append to it.
 *   2. The request's answers point to a single conversation (match-conversation.ts): append to
 *      it, rewind it by one exchange, or fork it (plan/rewind-or-fork.ts).
 *   3. Otherwise store the whole request in a new conversation.
 *
 * Three requests of one user's chat, with questions Q and answers A of ordinary length:
 *
 *   request     lookup                      result                            log of C afterwards
 *   Q1          no answer to look up        rule 3: create C                  Q1 A1
 *   Q1 A1 Q2    A1 is in C, and ends it     rule 1: append                    Q1 A1 Q2 A2
 *   Q1 A1 Q3    A1 is in C, before Q2 A2    rule 2: rewind to A1, append      Q1 A1 Q3 A3
 *
 * In the third, the user has edited Q2. A regeneration, Q1 A1 Q2 again, replaces A2 in the same
 * way. Had two exchanges followed A1, C would stay as it is, and Q3 would go to a fork of it. The
 * fork names C as its `root_context`: they are one family. Without a user or a session, the third
 * request could also be a stranger's, so it begins an unrelated conversation (family.ts).
 *
 * The model gets the request's own history, so a missed match costs only a second copy of the
 * messages. For the same reason, a call never waits for another one in its conversation.
 */
import { isDeepStrictEqual } from 'node:util';
import { nullIfRefused, nullIfUnreadable, nullOn } from '../../base/errors.ts';
import { repeatIfUnknown } from '../../base/repeat-write.ts';
import { COPY_FIELD, plainId, SOUGHT_FIELD, STRAY_FIELD } from '../../contexts/index.ts';
import type { Consistency } from '../../queries/index.ts';
import type { App, ModelCall } from '../call.ts';
import { receiptOf } from '../end/receipt.ts';
import type { RunningCall } from '../parts.ts';
import { flagCopied } from '../plan/copies.ts';
import { flagStored, planAfter, planOpening, type AppPlan } from '../plan/rewind-or-fork.ts';
import { identityOf, keyedAnswer } from '../plan/retries.ts';
import { bareAudioId, withTranscripts } from '../plan/spoken-answers.ts';
import type { SentMessage } from '../protocols/spelling.ts';
import {
  exactMatches,
  historyKeysOf,
  longestHistoryMatches,
  newestKnown,
  newestRecorded,
  sharingAnswers,
  type Candidate,
} from './match-conversation.ts';
import { AppScope, type Anchored } from './app-scope.ts';
import { summarisedIn } from './compacted.ts';
import { commonFamily, familyOf, fieldsOf, fork, mayBeAnybodys, type Kin } from './family.ts';
import { NEAR_MESSAGES, sharesOnlyOpening } from './family.ts';
import { isBusy } from './finding.ts';
import type { Findings, Found, PlannedTurn, Replay } from './finding.ts';
import { isPlainTurn } from './plain-turn.ts';
import { EMPTY_LOG } from './log-reader.ts';
import { detachedKeyOf, indexKeysOf, type HistoryHasher } from './fingerprints.ts';
import { withChoice } from './taken-choice.ts';

/** Most messages of a request that are copied when its conversation is busy. */
const COPIED_MAX = 32;
/** Number of times a call plans in its matched conversation before it treats it as busy. */
const TRIES_MAX = 3;

/** Where a new conversation comes from. */
interface Lineage {
  readonly family?: Kin | undefined;
  /** Returns further metadata for the new conversation, given its id. */
  readonly fields?: (id: string) => object;
}

export class AppSearch {
  readonly #running: RunningCall;
  readonly #call: ModelCall;
  readonly #app: App;
  readonly #messages: readonly SentMessage[];
  readonly #hasher: HistoryHasher;
  readonly #scope: AppScope;
  /** The family of the conversation that the request has matched, but may fail to continue. */
  #family: Kin | undefined;

  /** Throws ApiError invalid_request. */
  constructor(running: RunningCall, app: App) {
    this.#call = running.call;
    this.#app = app;
    this.#running = running;
    this.#scope = new AppScope(running, app);
    this.#messages = this.#scope.messages;
    this.#hasher = this.#scope.hasher;
  }

  /** Yields plans in order of preference; the last is a new conversation. Throws ApiError. */
  async *find(): Findings {
    try {
      yield* this.#call.isAside ? this.#findForAside() : this.#findForTurn();
    } catch (error) {
      // Ignore the error only if a match is in the archive and the archive cannot be read. The call
      // then falls back to a new conversation.
      nullIfUnreadable(error);
    }
    if (!this.#call.isAside) return yield this.#newInFamily();
    const conversation = this.#scope.conversation(this.#scope.newContextId('aside'));
    yield { kind: 'aside', conversation, info: null, metadata: this.#app.metadata };
  }

  /** A conversation of the chat whose history the request has, for a call that stores nothing. */
  async findRelative(): Promise<string | undefined> {
    const [newest] = this.#hasher.answers;
    const hits = await this.#scope.lookUpAll();
    const match = await this.#scope.confirmedMatch(hits);
    if (match !== null) return match.context;
    const [equal, other] = newest === undefined ? [] : exactMatches(newest, hits);
    if (equal !== undefined && other === undefined) return equal.context;
    const relatives = await this.#relatives();
    return (await commonFamily(this.#running, relatives)) && relatives[0];
  }

  /** Finds the conversation to which a side request, such as for a title, is billed. */
  async *#findForAside(): Findings {
    const { answers } = this.#hasher;
    const hits = await this.#scope.lookUpWithImported(answers.flatMap(indexKeysOf));
    const match = await this.#scope.confirmedMatch(hits);
    const found = match && (await this.#scope.read(match));
    if (found !== null) yield { kind: 'aside', ...found, isGuess: true };
  }

  /** Rules 1 and 2. */
  async *#findForTurn(): Findings {
    const { answers } = this.#hasher;
    const [newest] = answers;
    if (newest === undefined) return;
    // Fast path for nearly all calls: rule 1 from stale reads, without asking a leader.
    const known = await this.#scope.lookUpLast(newest.exact);
    // Skip the fast path if writes may be refused. Without a quorum a linearizable read fails
    // cleanly, whereas the outcome of a write stays unknown.
    const matches = this.#running.parts.mayRefuseWrites() ? [] : exactMatches(newest, known);
    const local = (await this.#appendTo(matches, 'stale').next().catch(nullIfRefused))?.value;
    if (local?.kind === 'turn' && local.info !== null && isPlainTurn(local))
      yield { ...local, ifRevision: local.info.config_revision };
    // The replica may have been behind: try the same matches with linearizable reads.
    yield* this.#appendTo(matches);

    // Full lookup, by every fingerprint.
    const hits = await this.#scope.lookUpAll();
    const match = await this.#scope.confirmedMatch(hits);
    // Continue from the newest answer that the store knows. The request may have later answers that
    // were given during an outage of the store, and never stored.
    const last = newestKnown(answers, hits) ?? newest;
    yield* this.#appendTo(
      exactMatches(last, hits).filter(({ context }) => context !== match?.context),
    );
    if (match !== null) yield* this.#continueIn(match);
    else if (hits.length === 0) await this.#claimAnonymous();
  }

  /**
   * Handles a chat that began before its user signed in: assigns the anonymous conversation to the
   * user, so that erasing the user erases it too. That conversation must be the only one with
   * exactly the request's history, and must end with it. The call itself is still stored in a new
   * conversation, of the same family.
   */
  async #claimAnonymous(): Promise<void> {
    const { owner, from } = this.#call;
    const { user_id, session_id } = owner;
    if (!user_id) return;
    const anonymous = new AppScope(this.#running, {
      ...this.#app,
      scope: this.#app.anonymousScope,
    });
    const keys = anonymous.hasher.answers.slice(0, 1).map(({ exact }) => exact);
    const hits = await anonymous.lookUpWithChoices(keys);
    const [hit, other] = hits.filter(({ mark }) => keys.includes(mark));
    if (!hit?.isLast || other !== undefined) return;
    const conversation = this.#scope.conversation(hit.context);
    const info = await conversation.info();
    if (info?.metadata['user_id'] || info?.retained?.['user_id']) return;
    this.#family = familyOf({ conversation, info });
    const { store } = this.#running.parts;
    // Without a session, a single matching answer is no proof: it may be a greeting that all
    // visitors get. The claim is then only noted for erasure, and lapses if the conversation goes
    // on. It sets no user_id, because recall would then treat the messages as this user's.
    const isGuess = this.#hasher.answers.length < 2 && !session_id;
    const claim = async () => {
      // A shared conversation gets no user_id either: that would make the other participants'
      // messages this user's too.
      if (isGuess || info?.shared) await store.noteHistory(hit.context, hit.seq, from);
      else await store.patchMetadata(hit.context, { user_id }, from);
    };
    await repeatIfUnknown(claim).catch(nullOn('context_purged', 'context_tombstoned'));
  }

  /** Rule 1: yields an append for each match that ends with its anchor, or a replay for a retry. */
  async *#appendTo(matches: readonly Candidate[], how?: Consistency): Findings {
    for (const match of matches) {
      const found = await this.#scope.read(match, 0, how);
      if (found === null) continue;
      const earlier = this.#earlierAnswer(found);
      if (earlier !== null) return yield earlier;
      if (found.log.messages.at(-1) !== found.last) continue;
      if (await this.#mayBeStranger(found)) continue;
      this.#family = this.#familyAt(found);
      const plan = planAfter(found.log, this.#requestIn(found));
      if (plan.kind === 'write') yield this.#turnIn(found, plan);
    }
  }

  /**
   * Rule 2. Reads and plans again after a fork, and whenever a plan could not be stored. Ends
   * without a plan if the conversation no longer has any of the anchors.
   */
  async *#continueIn(first: Candidate): Findings {
    let match = first;
    for (let tries = 1; ; tries++) {
      const found = await this.#scope.read(match);
      if (found === null) return;
      const earlier = this.#earlierAnswer(found);
      if (earlier !== null) return yield earlier;
      // The request also has a later answer that this conversation had before a rewind, so it is no
      // stranger's.
      const isKnownBranch = match.anchors.some(({ seq }) => seq > found.anchor.seq);
      if (!isKnownBranch && (await this.#mayBeStranger(found)))
        return yield this.#newConversation(
          withTranscripts(found.log.messages, this.#messagesFor(null)),
        );
      this.#family = this.#familyAt(found);
      const request = this.#requestIn(found);
      const drafts = await found.conversation.openDrafts();
      if (isBusy(drafts, this.#call, found.info) || tries > TRIES_MAX)
        return yield this.#newDetached(found);
      const plan = planAfter(found.log, request);
      if (plan.kind === 'fork') match = await this.#fork(found, plan.atSeq);
      else yield { ...this.#turnIn(found, plan), replaces: drafts[0] };
    }
  }

  get #isAnonymous(): boolean {
    return !('user_id' in this.#call.owner || 'session_id' in this.#call.owner);
  }

  /**
   * The answers by which the request may find its family, without a first one that strangers may
   * share. A named caller's history that is too short for a rewind counts here if it is personal,
   * such as "My PIN is 4711" and "Noted.", so that the chat's erasure reaches its copy.
   */
  get #ownAnswers() {
    const { answers } = this.#hasher;
    if (this.#isAnonymous) return answers.slice(0, -1);
    return answers.map((answer) => ({
      ...answer,
      isDistinctive: answer.isDistinctive || !mayBeAnybodys(this.#messages, answer.end),
    }));
  }

  #familyAt(found: Anchored): Kin {
    return this.#sharing(familyOf(found), found.anchor.answer.end);
  }

  /**
   * The family for a copy that shares the request's messages before `end` with it. The copy is
   * untrusted if any anonymous visitor could have sent those messages.
   */
  #sharing(family: Kin, end: number | undefined): Kin {
    const mayBeStranger = this.#isAnonymous && mayBeAnybodys(this.#messages, end);
    return mayBeStranger ? { ...family, isTrusted: false } : family;
  }

  async #mayBeStranger(found: Anchored): Promise<boolean> {
    return this.#isAnonymous && sharesOnlyOpening(found, this.#requestIn(found));
  }

  /**
   * The request's messages, for storing in `context` (null: a new conversation). Those that another
   * conversation already has are flagged as copies.
   */
  #messagesFor(context: string | null): readonly SentMessage[] {
    const elsewhere = this.#scope.hits.filter((hit) => hit.context !== context);
    if (elsewhere.length === 0) return this.#messages;
    const recorded = newestRecorded(this.#hasher.answers, elsewhere);
    return recorded ? flagCopied(this.#messages, 0, recorded.end) : this.#messages;
  }

  #requestIn({ conversation, anchor: { seq, answer } }: Anchored) {
    const mayWrite = this.#call.rights.includes('write');
    const messages = this.#messagesFor(conversation.context);
    return { messages, seq, end: answer.end, mayWrite, person: this.#call.from.person };
  }

  /** The complete answer to an earlier attempt with the same Idempotency-Key, if there is one. */
  #earlierAnswer({ conversation, log }: Found): Replay | null {
    const last = keyedAnswer(log.messages, identityOf(this.#call));
    return last && receiptOf(last)?.isComplete ? { kind: 'replay', conversation, last } : null;
  }

  #turnIn(found: Anchored, plan: AppPlan): PlannedTurn {
    const { conversation, anchor, last, choice } = found;
    const taken = choice && withChoice(last, choice, anchor.answer);
    const previous = receiptOf(taken ?? last);
    const hasHistory = previous?.chain === anchor.answer.chain;
    return {
      kind: 'turn',
      ...found,
      plan: taken ? { ...plan, edits: [...plan.edits, { seq: last.seq, message: taken }] } : plan,
      messages: this.#messages,
      previous,
      own: { isExact: hasHistory && plan.hasPrompt, conversation },
      fingerprintsOf: fingerprinting(this.#hasher, hasHistory),
      isGuess: true,
    };
  }

  /** Forks, and finds the anchor in the fork. Its seq may differ: forks omit removed messages. */
  async #fork(found: Anchored, atSeq: number) {
    const { conversation, anchor, last } = found;
    const family = this.#familyAt(found);
    const id = this.#scope.newContextId(`fork of ${conversation.context}`, family);
    await fork(this.#running, found, { id, atSeq }, family);
    // Search beyond the fork's last message: on a retry the fork exists already, and the first
    // attempt may have appended its question and answer after the anchor.
    const count = this.#messages.length - anchor.answer.end + NEAR_MESSAGES;
    const copy = (await this.#scope.conversation(id).log.end(count)).messages.findLast(
      (each) =>
        each.inserted_at === last.inserted_at &&
        isDeepStrictEqual(receiptOf(each), receiptOf(last)),
    );
    return { context: id, anchors: copy ? [{ ...anchor, seq: copy.seq }] : [], isConfirmed: true };
  }

  /**
   * Stores the turn in a new conversation of the family, because the matched one is busy. A short
   * request is copied whole. Copies of a long one would grow quadratically, so only its new
   * exchange is stored, detached from the history. The chat's next request repeats that exchange,
   * and so adds it to the original conversation.
   */
  async #newDetached(found: Anchored) {
    const { conversation, log, last } = found;
    const marked = flagStored(log, this.#requestIn(found));
    const spoken = marked.some(bareAudioId) ? await conversation.log.end(2 * COPIED_MAX) : log;
    const messages = withTranscripts(spoken.messages, marked);
    const family = this.#familyAt(found);
    if (messages.length <= COPIED_MAX) return this.#newConversation(messages, { family });
    const newest = this.#hasher.answers.find(({ end }) => end < messages.length);
    const continuing = { family, fields: () => ({ continues: plainId(conversation.context) }) };
    return this.#newConversation(messages.slice(newest?.end), continuing, {
      previous: receiptOf(last),
      own: { isExact: false, conversation },
      fingerprintsOf: fingerprintingDetached(this.#hasher),
    });
  }

  /** Rule 3. The new conversation joins the family that has had the request's history. */
  async #newInFamily() {
    const family = this.#family ?? (await this.#familyOfRelatives());
    // The archive may have the original, which the next erasure looks for (src/families/strays.ts).
    const sought = this.#scope.isPartial ? historyKeysOf(this.#ownAnswers) : [];
    const fields = (id: string) => ({
      [STRAY_FIELD]: true,
      [SOUGHT_FIELD]: sought,
      [COPY_FIELD]: plainId(id),
    });
    const isStray = family === undefined && sought.length > 0;
    return this.#newConversation(this.#messagesFor(null), isStray ? { fields } : { family });
  }

  async #familyOfRelatives(): Promise<Kin | undefined> {
    const family = await commonFamily(this.#running, await this.#relatives());
    const known = newestKnown(this.#hasher.answers, this.#scope.hits);
    return family && this.#sharing(family, known?.end);
  }

  /** The conversations that best match the request's history, or that its summary was made of. */
  async #relatives(): Promise<string[]> {
    const { answers } = this.#hasher;
    const { hits } = this.#scope;
    const summarised = await summarisedIn(this.#running, this.#messages);
    if (summarised.length > 0) return summarised;
    const exact = longestHistoryMatches(this.#ownAnswers, hits);
    return exact.length > 0 ? exact : sharingAnswers(answers, hits);
  }

  /** Plans a new conversation for the messages. A retry reuses that of its first attempt. */
  async #newConversation(
    messages: readonly SentMessage[],
    { family, fields }: Lineage = {},
    changes: Partial<PlannedTurn> = {},
  ): Promise<PlannedTurn | Replay> {
    const id = this.#scope.newContextId('', family);
    const conversation = this.#scope.conversation(id);
    // The context can exist already only if its id derives from an Idempotency-Key.
    const info = this.#call.idempotencyKey === null ? null : await conversation.info();
    const log = info === null ? EMPTY_LOG : await conversation.log.end(1);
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
      metadata: { ...this.#app.metadata, ...(family && fieldsOf(family, id)), ...fields?.(id) },
      own: { isExact: true, conversation },
      fingerprintsOf: fingerprinting(this.#hasher, true),
      ...changes,
    };
  }
}

/**
 * Returns the function that computes the index keys of the model's answer. It is outside the class
 * because a closure over `this` would keep all messages in memory while the model answers.
 */
function fingerprinting(hasher: HistoryHasher, hasHistory: boolean): PlannedTurn['fingerprintsOf'] {
  return ({ messages, choices }) => {
    const own = hasher.answeredBy(messages);
    const question = choices && hasher.question;
    return {
      marks: question === undefined ? indexKeysOf(own) : [question, ...indexKeysOf(own)],
      chain: hasHistory ? own.chain : undefined,
      asked: { history: own.history, prompt: hasher.prompt },
    };
  };
}

function fingerprintingDetached(hasher: HistoryHasher): PlannedTurn['fingerprintsOf'] {
  return ({ messages }) => ({ marks: [detachedKeyOf(hasher.answeredBy(messages))] });
}
