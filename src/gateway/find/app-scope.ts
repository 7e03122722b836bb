/**
 * The scope of a request at an application's URL: the conversations with the same tenant,
 * application, user and session. Only these can match the request. This file looks them up and
 * reads them; in-app.ts plans the writes.
 */
import { hash, randomUUID } from 'node:crypto';
import { firstIdIn, groupsOfFamily, groupsOfScope } from '../../catalog/index.ts';
import { nullOn } from '../../base/errors.ts';
import { ALL_GROUPS } from '../../catalog/index.ts';
import type { Consistency } from '../../queries/index.ts';
import type { MarkHit, StoredMessage } from '../../service/index.ts';
import type { App, ModelCall } from '../call.ts';
import { receiptOf } from '../end/receipt.ts';
import type { RunningCall } from '../parts.ts';
import { answerBefore, otherChoice } from '../plan/choices.ts';
import { SEARCHED_MAX } from '../plan/log-changes.ts';
import type { SentMessage } from '../protocols/spelling.ts';
import { NEAR_MESSAGES, type Kin } from './family.ts';
import type { Found } from './finding.ts';
import { detachedKeyOf, HistoryHasher, indexKeysOf } from './fingerprints.ts';
import { ImportedScope } from './imported.ts';
import {
  anchorAtQuestion,
  answerSameQuestion,
  newestKnown,
  uniqueMatch,
  type Anchor,
  type Candidate,
} from './match-conversation.ts';
import { StoredConversation } from './stored-conversation.ts';
import { lookUpWithChoices } from './taken-choice.ts';

/** A conversation as read around one anchor. `last` is the stored message at the anchor's seq. */
export interface Anchored extends Found {
  readonly anchor: Anchor;
  readonly last: StoredMessage;
  /**
   * Set if the model gave several choices, and the program took a different one than the stored
   * `last`. This is the choice from the request, which replaces `last`.
   */
  readonly choice?: SentMessage | undefined;
}

export class AppScope {
  /** All messages of the request. */
  readonly messages: readonly SentMessage[];
  readonly hasher: HistoryHasher;
  readonly #running: RunningCall;
  readonly #call: ModelCall;
  readonly #app: App;
  readonly #groups: readonly number[];
  #hits: readonly MarkHit[] = [];
  #isPartial = false;

  /** Throws ApiError invalid_request. */
  constructor(running: RunningCall, app: App) {
    const { protocol, body } = running.call;
    this.#call = running.call;
    this.#app = app;
    this.#running = running;
    this.messages = protocol.messagesOf(body);
    const lookup = {
      cache: running.parts.checkpoints,
      api: protocol.path,
      prefixes: body.prefixes,
    };
    this.hasher = new HistoryHasher(app.scope, this.messages, lookup);
    this.#groups = groupsOfScope(app.scope);
  }

  /** Index hits of all the request's fingerprints. Empty until `lookUpAll`. */
  get hits(): readonly MarkHit[] {
    return this.#hits;
  }

  /** Whether a lookup may have missed cold conversations, because the archive did not answer. */
  get isPartial(): boolean {
    return this.#isPartial;
  }

  async lookUpAll(): Promise<readonly MarkHit[]> {
    const { answers } = this.hasher;
    const keys = [...answers.flatMap(indexKeysOf), ...answers.map(detachedKeyOf)];
    this.#hits = await this.lookUpWithImported(keys);
    return this.#hits;
  }

  /** Searches the imported chats too, unless the scope's own groups have the newest answer. */
  async lookUpWithImported(keys: readonly string[]): Promise<MarkHit[]> {
    const hits = await this.lookUpWithChoices(keys);
    const { answers } = this.hasher;
    const { store } = this.#running.parts;
    if (newestKnown(answers, hits) === answers[0]) return hits;
    const imported = ImportedScope.of(this.#call.tenant, this.#call.owner);
    if (imported === null) return hits;
    const search = async () => {
      if (!(await store.marks.has(imported.flag, { withCold: !this.#isPartial }))) return null;
      const request = { messages: this.messages, answers };
      return this.lookUpWithChoices(keys, (all) =>
        imported.lookUp(all, request, (sought) => this.#find(sought, ALL_GROUPS)),
      );
    };
    // A group outside the scope must not fail the call.
    return (await search().catch(nullOn('raft_unavailable'))) ?? hits;
  }

  /**
   * The single conversation that the hits point to, if the match is confirmed. If its log does not
   * confirm it, the search is repeated once without that conversation's hits.
   */
  async confirmedMatch(hits: readonly MarkHit[], tries = 2): Promise<Candidate | null> {
    const match = uniqueMatch(this.hasher.answers, hits);
    if (match === null || (await this.#isConfirmedByLog(match))) return match;
    const others = hits.filter(({ context }) => context !== match.context);
    return tries > 1 ? this.confirmedMatch(others, tries - 1) : null;
  }

  /**
   * Checks a match that rests only on the text of one answer. It is accepted if the log has the
   * same question before that answer. It is also accepted if the request has no other answer and
   * the log ends with this answer: the turn then only appends, so a wrong match removes nothing.
   */
  async #isConfirmedByLog(match: Candidate): Promise<boolean> {
    if (match.isConfirmed) return true;
    const found = await this.read(match, NEAR_MESSAGES);
    if (found === null) return false;
    const { log, anchor, last } = found;
    const stored = log.messages.filter(({ seq }) => seq <= anchor.seq);
    const sent = this.messages.slice(0, anchor.answer.end);
    if (answerSameQuestion(stored, sent)) return true;
    const onlyAppends = this.hasher.answers.length === 1 && log.messages.at(-1) === last;
    // An answer with no user message before it may be the program's fixed welcome text, which can
    // equal the model's first answer in an unrelated chat.
    const mayBeWelcome =
      !sent.some(({ role }) => role === 'user') && stored.filter(receiptOf).length === 1;
    return onlyAppends && !mayBeWelcome;
  }

  /**
   * Looks up the answers that are indexed by `key` and are the last of their conversations. The
   * read is not linearizable, so it may miss some.
   */
  async lookUpLast(key: string): Promise<MarkHit[]> {
    const hits = await this.#running.parts.store.marks.findLast(key, this.#groups);
    return hits.filter(({ context }) => this.#app.covers(context));
  }

  lookUpWithChoices(
    keys: readonly string[],
    lookUp = (all: readonly string[]) => this.#find(all, this.#groups),
  ): Promise<MarkHit[]> {
    return lookUpWithChoices(keys, {
      hasher: this.hasher,
      messages: this.messages,
      lookUp,
      conversationOf: (context) => this.conversation(context),
    });
  }

  async #find(marks: readonly string[], groups: readonly number[]): Promise<MarkHit[]> {
    const { store } = this.#running.parts;
    const hits = await store.marks.find({ groups, marks }, 'linearizable', () => {
      this.#isPartial = true;
    });
    return hits.filter(({ context }) => this.#app.covers(context));
  }

  /**
   * Reads the log from the first anchor that has not been removed, and `before` older messages.
   * Null if there is no such anchor within SEARCHED_MAX messages of the end.
   */
  async read(
    { context, anchors }: Candidate,
    before = 0,
    how?: Consistency,
  ): Promise<Anchored | null> {
    const conversation = this.conversation(context);
    const info = await conversation.info(how);
    if (info === null) return null;
    for (const hit of anchors) {
      const count = info.last_seq - hit.seq + 1;
      if (count < 1 || count > SEARCHED_MAX) continue;
      const isDetached = this.#hits.some(({ mark }) => mark === detachedKeyOf(hit.answer));
      if (!isDetached) {
        const log = await reachingTo(conversation, count + before, hit.seq - before);
        const last = log.messages.find(({ seq }) => seq === hit.seq);
        if (last === undefined) continue;
        const choice = otherChoice(last, answerBefore(this.messages, hit.answer.end));
        // The stored choice is replaced only if it ends the log. If messages follow it, an earlier
        // request continued from it, and they depend on it.
        const mayEdit = last === log.messages.at(-1) && this.#call.rights.includes('write');
        if (choice === undefined || mayEdit)
          return { conversation, info, log, anchor: hit, last, choice };
      }
      const log = await reachingTo(conversation, count + NEAR_MESSAGES, hit.seq - NEAR_MESSAGES);
      const anchor = anchorAtQuestion(hit, log, this.messages);
      const last = log.messages.find(({ seq }) => seq === anchor?.seq);
      if (anchor && last) return { conversation, info, log, anchor, last };
    }
    return null;
  }

  conversation(context: string): StoredConversation {
    const { client, body } = this.#call;
    const request = { bytes: body.size, messages: this.messages.length };
    return new StoredConversation(this.#running.parts, context, { client, request });
  }

  /**
   * Generates a context id that falls into one of the scope's Raft groups, and for a copy into one
   * of its family's. With an Idempotency-Key the id is deterministic, so a retry finds the context
   * of its first attempt.
   */
  newContextId(purpose: string, family?: Kin): string {
    const app = this.#app;
    const { idempotencyKey: key, caller } = this.#call;
    const seed = key === null ? randomUUID() : `${app.scope} ${caller} ${key} ${purpose}`;
    const groups = family
      ? groupsOfFamily(family.root).filter((group) => this.#groups.includes(group))
      : this.#groups;
    const id = firstIdIn(groups, (i) =>
      app.contextNamed(hash('sha256', `${i} ${seed}`).slice(0, 20)),
    );
    this.#call.ownIds.push(id);
    return id;
  }
}

/** The newest `count` messages. If they exceed the bound, also some from `fromSeq` on. */
async function reachingTo({ log }: StoredConversation, count: number, fromSeq: number) {
  return log.search(await log.end(count), count, fromSeq);
}
