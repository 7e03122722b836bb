/** Writes the conversations of a plan to the nodes. It compares positions, so it is safe to repeat. */
import {
  FastpacaError,
  type Client,
  type Context,
  type ContextInfo,
  type Settings,
} from '../../../sdk/src/index.ts';
import { hasCode, settersIn } from '../../../sdk/src/client/errors.ts';
import { coversContext } from '../../../src/base/rights.ts';
import { shellWord } from '../../../src/base/shell-word.ts';
import type { Access } from '../access.ts';
import type { Session } from '../connection.ts';
import { isImported } from '../diagnostics/imported.ts';
import { CliError, ExitCode } from '../errors.ts';
import { refusal } from '../files/records.ts';
import { filtered, isFilled, Refusal, type ForeignMessage } from '../formats/index.ts';
import { CALLS_MAX } from '../../../src/messages/message-limits.ts';
import { haveOtherOwners, isSameContent, isSameMessage } from './comparison.ts';
import { isContextId } from './limits.ts';
import type { Conversation, Plan } from './plan.ts';
import { importRecords } from './records.ts';
import { ifExists } from '../../../sdk/src/adapters/history.ts';

/** Attempts to store a conversation that somebody else keeps changing. */
const ATTEMPTS = 5;
const BATCH_MESSAGES = 200;
const BATCH_BYTES = 1024 * 1024;
/**
 * A seq and a version that no conversation has, for probes: a node validates such a write, and then
 * refuses it.
 */
const ABSENT_SEQ = 2 ** 40;
const ABSENT_VERSION = 2 ** 40;
const RENAME =
  'Import it under another name: pass --id NAME for a file with one conversation, else --prefix TEXT.';

/** The messages of a file that are stored already. */
interface Match {
  readonly count: number;
  readonly rest: Iterable<ForeignMessage>;
  /** Stored versions of the messages that have model calls, by index and in that order. */
  readonly versions: Map<number, number>;
}

/** Ways in which an earlier release stored fewer messages than the file has. */
interface Omissions {
  /** The first message, which is a system prompt. */
  readonly prompt?: boolean;
  /**
   * All messages that version 0.5.0 left out. By default, only those that differ from the next
   * stored message.
   */
  readonly all?: boolean;
}

/** The conversation that has this id is not that of the file. */
class OtherMessages extends Error {}

interface Stored {
  readonly info: ContextInfo | null;
  readonly match: Match;
  readonly onAdded: (messages: number) => void;
}

export class Store {
  readonly #client: Client;
  readonly #access: Access;
  readonly #plan: Plan;
  /** The settings from the command line; null if it gives none. */
  readonly #settings: Settings | null;

  constructor({ client, access }: Session, plan: Plan, settings: Settings) {
    this.#settings = Object.keys(settings).length === 0 ? null : settings;
    this.#access = access;
    this.#client = client;
    this.#plan = plan;
  }

  /** Asks for the limits that depend on the nodes, and changes nothing. Throws Refusal, CliError. */
  async check(id: string): Promise<void> {
    await this.#checkSettings(id);
    const context = this.#client.context(id);
    for (const { place, message } of this.#plan.extremes()) {
      const error = await errorOf(context.replace(ABSENT_SEQ, { ...message, id: undefined }));
      if (error?.status === 400 || error?.status === 413) {
        throw new Refusal(`${place}: ${error.code}: ${error.message}`);
      }
    }
  }

  /** Appends the messages that the conversation lacks, and returns their number. */
  async add(conversation: Conversation, onProgress: (messages: number) => void): Promise<number> {
    try {
      return await this.#add(conversation, onProgress);
    } catch (error) {
      const { id, place } = conversation;
      const branch = error instanceof OtherMessages ? await this.#branchOf(conversation) : null;
      if (branch !== null) {
        this.#plan.note(place, 'an earlier import stored a session as a branch, where it stays');
        return this.add({ ...conversation, id: branch, mayBeBranch: false }, onProgress);
      }
      // An earlier import may have billed its calls, so no fork pays for them.
      for (const { origin } of [...conversation.calls.values()].flat()) {
        const { sharedCalls } = this.#plan;
        if (sharedCalls.has(origin)) sharedCalls.claim({ origin, rank: '' });
      }
      if (!(error instanceof OtherMessages)) throw error;
      throw refusal(`the conversation ${id} has other messages already. ${RENAME}`);
    }
  }

  async #add(conversation: Conversation, onProgress: (messages: number) => void): Promise<number> {
    const settings = settingsToCreate(conversation);
    const context = this.#client.context(await this.#idOf(conversation), settings);
    let added = 0;
    const onAdded = (messages: number): void => {
      added += messages;
      onProgress(messages);
    };
    for (let attempt = 1; ; attempt++) {
      try {
        const versions = await this.#complete(context, conversation, onAdded);
        if (versions.size > 0) await this.#reportCalls(context, conversation, versions);
        const session = { client: this.#client, access: this.#access };
        const calls = await importRecords(session, this.#plan, { ...conversation, id: context.id });
        if (conversation.isDeleted && (added + calls > 0 || conversation.slots.length === 0)) {
          await this.#client.deleteContext(context.id);
        }
        return added;
      } catch (error) {
        if (hasCode(error, 'context_purged')) {
          throw refusal(
            `the conversation ${context.id} was erased, and its id stays reserved. ${RENAME}`,
          );
        }
        // Retry a conflict. It may come from the last write of a killed import, applied just now.
        if (!hasCode(error, 'conflict') || attempt === ATTEMPTS) throw error;
      }
    }
  }

  /** Compares, then appends. Fails with `conflict` if the conversation changes in between. */
  async #complete(
    context: Context,
    conversation: Conversation,
    onAdded: (messages: number) => void,
  ): Promise<Match['versions']> {
    const { slots, isKeptForever, retained = [] } = conversation;
    const info = await ifExists(() => context.info(), null);
    if (info?.status === 'tombstoned') {
      await this.#assertDeletedCopy(conversation, info);
      return new Map();
    }
    if (info === null && (slots.length === 0 || isKeptForever || retained.length > 0)) {
      await context.update(settingsToCreate(conversation));
    }
    const match = await this.#storedStart(conversation, info);
    if (match === null) throw new OtherMessages();
    if (info !== null) await this.#updateExisting(context, conversation, info);
    // Remove the fields that were written only for the node to retain: it remembers an owner or
    // application once the metadata has named it.
    if (retained.length > 0 && (info?.message_count ?? 0) === 0) {
      await context.patchMetadata(Object.fromEntries(retained.map((key) => [key, null])));
    }
    // A new context got its exemption from expiry when it was created. An existing one gets it only
    // if nobody has set its ttl, so that a repeated import keeps later changes.
    const lacksExemption =
      isKeptForever && info !== null && settersIn(info).ttl_seconds === 'default';
    if (lacksExemption) await context.update({ ttl_seconds: null });
    await this.#appendRest(context, conversation, { info, match, onAdded });
    return match.versions;
  }

  /**
   * For a deleted context: throws unless the file has it as deleted too, with the same messages.
   */
  async #assertDeletedCopy(conversation: Conversation, info: ContextInfo): Promise<void> {
    const match = conversation.isDeleted ? await this.#storedStart(conversation, info) : null;
    if (match?.count === conversation.slots.length) return;
    throw refusal(
      `the conversation ${info.id} is deleted. ` +
        `Bring it back with: ${undeleteLine(info.id, this.#access)}`,
    );
  }

  async #appendRest(context: Context, { calls, times, slots }: Conversation, stored: Stored) {
    const { info, match, onAdded } = stored;
    // Mark the messages as imported, unless the conversation began here: its answers keep their
    // windows.
    const isImport = (info?.message_count ?? 0) === 0 || info?.imported_seq !== undefined;
    let version = info?.version ?? 0;
    let index = match.count;
    for (const batch of batchesOf(match.rest, slots.slice(index))) {
      const options = { if_version: version, ...(isImport && { imported: times }) };
      const answer = await context.append(batch, options);
      for (const message of answer.messages) {
        if (calls.has(index)) match.versions.set(index, message.version);
        index += 1;
      }
      ({ version } = answer);
      onAdded(batch.length);
    }
  }

  async #updateExisting(context: Context, conversation: Conversation, info: ContextInfo) {
    if (this.#settings !== null) await context.update(this.#settings);
    // Add the owner to the metadata, because earlier versions stored it only on the messages.
    const metadata = filtered(conversation.owner, (_, key) => !isFilled(info.metadata[key]));
    if (Object.keys(metadata).length > 0) await context.patchMetadata(metadata);
  }

  /** Reports the calls that the context lacks, by version and step: a stored call may have no id. */
  async #reportCalls(context: Context, conversation: Conversation, versions: Match['versions']) {
    const { calls, times, place } = conversation;
    const { sharedCalls } = this.#plan;
    const stored = await storedSteps(context);
    for (const [index, written] of versions) {
      const version = written - 1;
      for (const [step, { time = 0, id = '', origin, ...call }] of (
        calls.get(index) ?? []
      ).entries()) {
        const at = time > 0 ? new Date(time).toISOString() : times.updated_at;
        const report = { ...call, id: id.slice(-256), version, step, at, calibrate: false };
        const isStored = stored.has(`${version} ${step}`);
        const bill = isStored ? null : () => this.#report(context, report, place);
        // A shared call is billed later, except in a conversation that will be deleted by then.
        if (sharedCalls.has(origin) && conversation.isDeleted !== true) {
          sharedCalls.claim({ origin, rank: `${times.updated_at} ${context.id}`, bill });
        } else {
          await bill?.();
        }
      }
    }
  }

  async #report(context: Context, report: object, place: string): Promise<void> {
    const error = await errorOf(context.usage(report as Parameters<Context['usage']>[0]));
    if (error === null) return;
    if (error.code !== 'invalid_request') throw error;
    this.#plan.note(place, `recorded usage is not stored: ${error.message}`);
  }

  /** Has a node validate the settings, by an append that then fails on its version. */
  async #checkSettings(id: string): Promise<void> {
    if (this.#settings === null) return;
    // Each conversation has its own trigger, which bounds the target of a policy.
    const context = this.#client.context(id, { ...this.#settings, trigger_ratio: 1 });
    const probe = { role: 'user', content: '.' };
    const error = await errorOf(context.append(probe, { if_version: ABSENT_VERSION }));
    if (error?.status !== 400) return;
    const reason = error.message.replaceAll('create.', '');
    throw new CliError(ExitCode.usage, `${reason} Nothing was stored.`);
  }

  /**
   * The id to store under. An import that an earlier version began under the file's name keeps it.
   */
  async #idOf(conversation: Conversation): Promise<string> {
    const { id, formerId = id, slots, place } = conversation;
    if (formerId === id || !isContextId(formerId) || !coversContext(this.#access, formerId))
      return id;
    const info = await ifExists(() => this.#client.context(formerId).info(), null);
    if (
      info?.status !== 'active' ||
      info.imported_seq !== undefined ||
      info.message_count === 0 ||
      info.message_count > slots.length
    ) {
      return id;
    }
    if ((await ifExists(() => this.#client.context(id).info(), null)) !== null) return id;
    // Another file may have had the same name.
    const listed = slots.filter(({ edge }) => edge !== 'first');
    const match = await this.#match({ ...conversation, slots: listed }, info);
    if (match?.count !== info.message_count) return id;
    this.#plan.note(
      place,
      'an earlier import named conversations after the file; they continue under those names',
    );
    return formerId;
  }

  /** The stored branch that is named after a message of this log, which may have grown since. */
  async #branchOf({ id, mayBeBranch, slots }: Conversation): Promise<string | null> {
    const prefix = `${id}~`;
    if (!mayBeBranch || !isContextId(prefix) || !coversContext(this.#access, prefix)) return null;
    const branches = await Array.fromAsync(this.#client.contexts({ prefix }), (each) => each.id);
    const ids = slots.map(({ node }) => `${prefix}${node}`);
    return ids.findLast((each) => branches.includes(each)) ?? null;
  }

  /**
   * Matches the stored messages with the start of the file's. Null if the id has another
   * conversation.
   */
  async #storedStart(conversation: Conversation, info: ContextInfo | null): Promise<Match | null> {
    const { slots, place, owner } = conversation;
    if (haveOtherOwners({ ...info?.metadata, ...info?.retained }, owner)) return null;
    if (info === null || info.message_count === 0 || slots.length === 0) {
      return { count: 0, rest: this.#plan.messages(conversation), versions: new Map() };
    }
    let match = await this.#match(conversation, info);
    // A message that was left out may equal the one that was stored in its place.
    if (match === null && slots.some(({ formerOffset }) => formerOffset === null)) {
      match = await this.#match(conversation, info, { all: true });
    }
    const hasPrompt = slots.length > 1 && slots[0]?.edge === 'first';
    if (match !== null || !hasPrompt) return match;
    // Earlier versions left out a system prompt beside the list, or kept it as metadata.
    const text = this.#plan.messages(conversation).next().value?.parts[0]?.['text'];
    if (info.imported_seq !== undefined && !Object.values(info.metadata).includes(text))
      return null;
    const withoutPrompt = await this.#match(conversation, info, { prompt: true });
    if (withoutPrompt !== null) {
      this.#plan.note(
        place,
        'an earlier import left out the system prompt; import it under another id to get it',
      );
    }
    return withoutPrompt;
  }

  /** Compares all stored messages with those of the file, until one side ends. */
  async #match(
    conversation: Conversation,
    info: ContextInfo,
    omitted: Omissions = {},
  ): Promise<Match | null> {
    const { slots, settings, calls, place } = conversation;
    if (haveOtherOwners({ ...info.metadata, ...info.retained }, settings.metadata)) return null;
    const rest = this.#plan.messages(conversation);
    const versions = new Map<number, number>();
    let count = omitted.prompt === true ? 1 : 0;
    if (count > 0) rest.next();
    let hasGaps = false;
    for await (const stored of this.#client.context(info.id).messages({ to_seq: info.last_seq })) {
      const isSame = isImported(stored.seq, info) ? isSameMessage : isSameContent;
      for (let isFound = false; !isFound; count++) {
        const [slot, { value: expected }] = [slots[count], rest.next()];
        if (slot === undefined || expected === undefined) return { count, rest, versions };
        const mayLack = slot.formerOffset === null;
        const parts = this.#plan.formerParts(slot);
        isFound = isSame(stored, expected) || (!!parts && isSame(stored, { ...expected, parts }));
        if (mayLack && omitted.all === true) isFound = false;
        if (!isFound && !mayLack) return null;
        if (isFound && calls.has(count)) versions.set(count, stored.version);
        hasGaps ||= !isFound;
      }
    }
    if (hasGaps) {
      this.#plan.note(
        place,
        'an earlier import left out messages; import with --prefix to get them',
      );
    }
    return { count, rest, versions };
  }
}

function undeleteLine(id: string, { tenant }: Access): string {
  const options = [...(tenant ? ['--tenant', tenant] : []), ...(id.startsWith('-') ? ['--'] : [])];
  return `fastpaca undelete ${[...options, id].map(shellWord).join(' ')}`;
}

/** The error that a node answers with; null after a success. Throws if no node answers. */
async function errorOf(call: Promise<unknown>): Promise<FastpacaError | null> {
  try {
    await call;
    return null;
  } catch (error) {
    if (error instanceof FastpacaError && error.status !== 0) return error;
    throw error;
  }
}

/** Version and step of each stored call. */
async function storedSteps(context: Context): Promise<Set<string>> {
  const steps = new Set<string>();
  for (let query = {}; ;) {
    const { calls, next_cursor: cursor } = await context.costs({ ...query, limit: 1000 });
    for (const { version, step = 0 } of calls) steps.add(`${version} ${step}`);
    if (cursor === null) return steps;
    query = { cursor };
  }
}

/** Splits the messages into appends. `slots` has one entry for each message. */
function* batchesOf(
  messages: Iterable<ForeignMessage>,
  slots: Conversation['slots'],
): Generator<ForeignMessage[], void> {
  let batch: ForeignMessage[] = [];
  let index = 0;
  let bytes = 0;
  let parts = 0;
  let hasAuthors = false;
  for (const message of messages) {
    // Begin a new batch at the first author: in the request that creates a conversation, that
    // author would become its owner, even after anonymous questions.
    const isFirstAuthor: boolean = !hasAuthors && message.author !== undefined;
    hasAuthors ||= isFirstAuthor;
    const length = slots[index++]?.bytes ?? 0;
    const isFull = bytes + length > BATCH_BYTES || parts + message.parts.length > CALLS_MAX;
    if (batch.length === BATCH_MESSAGES || ((isFull || isFirstAuthor) && batch.length > 0)) {
      yield batch;
      [batch, bytes, parts] = [[], 0, 0];
    }
    batch.push(message);
    bytes += length;
    parts += message.parts.length;
  }
  if (batch.length > 0) yield batch;
}

/**
 * The settings for a new conversation. `ttl_seconds: null` is dropped: exports have it by default,
 * and it would exempt the conversation from its application's retention.
 */
function settingsToCreate({ settings, isKeptForever }: Conversation): Settings {
  const { ttl_seconds: ttl = null, ...others } = settings;
  return ttl === null && !isKeptForever ? others : { ...others, ttl_seconds: ttl };
}
