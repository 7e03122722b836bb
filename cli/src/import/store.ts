/** Writes the conversations of a plan to the nodes. It compares positions, so it is safe to repeat. */
import {
  DEFAULT_POLICY,
  GIVEN_TIME_FORMAT,
  POLICY_LIMIT_MAX,
} from '../../../src/contexts/index.ts';
import { FastpacaError, type Client, type Context, type Settings } from '../../../sdk/src/index.ts';
import { coversContext } from '../../../src/base/rights.ts';
import type { Access } from '../access.ts';
import type { Session } from '../connection.ts';
import { CliError, ExitCode } from '../errors.ts';
import { knownRole, readParts, Refusal, type ForeignMessage } from '../formats/index.ts';
import { CALLS_MAX } from '../../../src/base/message-limits.ts';
import { isContextId } from './limits.ts';
import type { Conversation, Plan, PlannedMessage } from './plan.ts';
import { ifExists } from '../../../sdk/src/adapters/history.ts';

/** Of a conversation that somebody else changes. */
const ATTEMPTS = 5;
const BATCH_MESSAGES = 200;
const BATCH_CHARACTERS = 1024 * 1024;
/** A message that no conversation has. Nodes validate an edit before they look for it. */
const ABSENT_SEQ = 2 ** 40;
const ABSENT_VERSION = 2 ** 40;
const TIMES_NOTE =
  'the cluster cannot store times until all nodes are upgraded; they are in metadata.inserted_at';

type Policy = NonNullable<Settings['policy']>;

const limitOf = (policy?: Policy): unknown =>
  (policy?.config as { limit?: unknown } | undefined)?.limit;
const withLimitMax = (policy: Policy) =>
  ({ ...policy, config: { ...policy.config, limit: POLICY_LIMIT_MAX } }) as Policy;

export class Store {
  readonly #client: Client;
  readonly #access: Access;
  readonly #plan: Plan;
  /** Of the command line; null if it sets none. */
  readonly #settings: Settings | null;
  #storesTimes = true;

  constructor({ client, access }: Session, plan: Plan, settings: Settings) {
    this.#settings = Object.keys(settings).length === 0 ? null : settings;
    this.#access = access;
    this.#client = client;
    this.#plan = plan;
  }

  /** Asks for the limits that depend on the nodes, and changes nothing. Throws Refusal, CliError. */
  async check(id: string): Promise<void> {
    await this.#checkSettings(id);
    for (const { place, message } of this.#plan.extremes()) {
      await this.#client
        .context(id)
        .replace(ABSENT_SEQ, { ...message, id: undefined })
        .catch((error: unknown) => {
          if (!isAnswer(error)) throw error;
          if (error.status === 400 || error.status === 413) {
            throw new Refusal(`${place}: ${error.code}: ${error.message}`);
          }
        });
    }
    // Only an operator may ask, and a cluster with tenants stores times.
    if (!this.#access.operator) return;
    try {
      // Clusters with older nodes ignore `inserted_at` without an error.
      const { formats } = await this.#client.request<{ formats: { command: number } | null }>({
        path: '/cluster',
      });
      this.#storesTimes = formats === null || formats.command >= GIVEN_TIME_FORMAT;
    } catch (error) {
      // A proxy may pass on only the calls for contexts.
      if (!isAnswer(error)) throw error;
    }
  }

  /** Appends the messages that the conversation lacks, and returns their number. */
  async add(conversation: Conversation, onProgress: (messages: number) => void): Promise<number> {
    const { slots } = conversation;
    const settings = this.#withLimit(conversation.settings);
    const context = this.#client.context(await this.#idOf(conversation), settings);
    let added = 0;
    for (let attempt = 1; ; attempt++) {
      const info = await ifExists(() => context.info(), null);
      if (info === null && slots.length === 0) await context.update(settings);
      let version = info?.version ?? 0;
      const missing = await this.#missing(context, conversation, info?.message_count ?? 0);
      if (missing === null) {
        throw new CliError(
          ExitCode.refused,
          `the conversation ${context.id} has other messages already. ` +
            'Import it under another name with --id, or remove it first.',
        );
      }
      if (info !== null && this.#settings !== null)
        await context.update(this.#changes(this.#settings, conversation, info.policy as Policy));
      try {
        for (const batch of batchesOf(missing)) {
          const messages = batch.map((message) => this.#withTime(message, conversation));
          ({ version } = await context.append(messages, { if_version: version }));
          added += batch.length;
          onProgress(batch.length);
        }
        return added;
      } catch (error) {
        if (!(error instanceof FastpacaError) || attempt === ATTEMPTS) throw error;
        // Such as the last call of an import that was killed, which the node has just carried out.
        if (error.code !== 'conflict') throw error;
      }
    }
  }

  /** With --budget, the default limit of messages must not bind before the budget. */
  #withLimit(settings: Settings): Settings {
    const policy = settings.policy ?? { strategy: 'last_n' };
    if (this.#settings?.token_budget === undefined || policy.strategy === 'manual') return settings;
    if (limitOf(policy) !== undefined) return settings;
    return { ...settings, policy: withLimitMax(policy) };
  }

  /** For a conversation that exists. A stored limit of 400 counts as the default. */
  #changes(flags: Settings, { settings }: Conversation, stored: Policy): Settings {
    if (flags.policy !== undefined) return this.#withLimit(flags);
    const isDefault =
      limitOf(stored) === DEFAULT_POLICY.limit && limitOf(settings.policy) === undefined;
    return flags.token_budget !== undefined && isDefault
      ? { ...flags, policy: withLimitMax(stored) }
      : flags;
  }

  /** Nodes validate the settings of an append before they compare its version. */
  async #checkSettings(id: string): Promise<void> {
    if (this.#settings === null) return;
    // Each conversation has its own trigger, which bounds the target of a policy.
    await this.#client
      .context(id, { ...this.#settings, trigger_ratio: 1 })
      .append({ role: 'user', content: '.' }, { if_version: ABSENT_VERSION })
      .catch((error: unknown) => {
        if (!isAnswer(error)) throw error;
        if (error.status !== 400) return;
        const reason = error.message.replaceAll('create.', '');
        throw new CliError(ExitCode.usage, `${reason} Nothing was stored.`);
      });
  }

  /** An import that began under the name of the file continues there. */
  async #idOf(conversation: Conversation): Promise<string> {
    const { id, formerId = id, slots, place } = conversation;
    if (formerId === id || !isContextId(formerId) || !coversContext(this.#access, formerId))
      return id;
    const former = this.#client.context(formerId);
    const info = await ifExists(() => former.info(), null);
    if (
      info?.status !== 'active' ||
      info.message_count === 0 ||
      info.message_count > slots.length
    ) {
      return id;
    }
    if ((await ifExists(() => this.#client.context(id).info(), null)) !== null) return id;
    // Another file may have had the same name, so all messages must agree.
    const listed = this.#plan.messages({
      ...conversation,
      slots: slots.filter(({ edge }) => edge !== 'first'),
    });
    for await (const stored of former.messages()) {
      const { value: expected } = listed.next();
      if (expected === undefined || !isSame(stored, expected)) return id;
    }
    this.#plan.note(
      place,
      'an earlier import named conversations after the file; they continue under those names',
    );
    return formerId;
  }

  /** The messages after those that are stored; null if others are stored. */
  async #missing(
    context: Context,
    conversation: Conversation,
    stored: number,
  ): Promise<Iterable<PlannedMessage> | null> {
    const { slots, place } = conversation;
    if (stored === 0 || slots.length === 0) return this.#plan.messages(conversation);
    // Version 0.1.0 left out a system prompt that stands beside the list.
    for (const absent of slots.length > 1 && slots[0]?.edge === 'first' ? [0, 1] : [0]) {
      const count = Math.min(stored, slots.length - absent);
      const [last] = await context.getTail({ offset: stored - count, limit: 1 });
      const messages = this.#plan.messages(conversation);
      for (let skipped = 1; skipped < count + absent; skipped++) messages.next();
      const { value: expected } = messages.next();
      if (last === undefined || expected === undefined || !isSame(last, expected)) continue;
      if (absent > 0)
        this.#plan.note(
          place,
          'an earlier import left out the system prompt; import it under another id to get it',
        );
      return messages;
    }
    return null;
  }

  #withTime(message: PlannedMessage, { place }: Conversation): PlannedMessage {
    const { inserted_at, ...rest } = message;
    if (this.#storesTimes || inserted_at === undefined) return message;
    this.#plan.note(place, TIMES_NOTE);
    return { ...rest, metadata: { inserted_at, ...rest.metadata } };
  }
}

function isAnswer(error: unknown): error is FastpacaError {
  return error instanceof FastpacaError && error.status !== 0;
}

/** Version 0.1.0 translated fewer parts, and left out calls and files that stand beside the content. */
function isSame(stored: ForeignMessage, expected: ForeignMessage): boolean {
  if ((knownRole(stored.role) ?? stored.role) !== (knownRole(expected.role) ?? expected.role)) {
    return false;
  }
  const [had, has] = [comparable(stored), comparable(expected)];
  const isAdded = (part: string): boolean =>
    /"type":"(function|tool_call|dynamic-tool|file)"|"text":""/.test(part);
  return (
    had.join() === has.join() ||
    had.filter((part) => !part.includes('"text":""')).join() ===
      has.filter((part) => !isAdded(part)).join()
  );
}

/** Parts without the ids that an import may add, and with numbers as the client reads them. */
function comparable({ parts }: ForeignMessage): string[] {
  return readParts(JSON.parse(JSON.stringify(parts))).map(
    ({ id: _id, tool_call_id: _call, tool_use_id: _use, ...part }) => JSON.stringify(part),
  );
}

function* batchesOf(messages: Iterable<PlannedMessage>): Generator<PlannedMessage[], void> {
  let batch: PlannedMessage[] = [];
  let characters = 0;
  let parts = 0;
  for (const message of messages) {
    const { length } = JSON.stringify(message);
    const isFull =
      characters + length > BATCH_CHARACTERS || parts + message.parts.length > CALLS_MAX;
    if (batch.length === BATCH_MESSAGES || (isFull && batch.length > 0)) {
      yield batch;
      [batch, characters, parts] = [[], 0, 0];
    }
    batch.push(message);
    characters += length;
    parts += message.parts.length;
  }
  if (batch.length > 0) yield batch;
}
