/**
 * Traces a phrase through a conversation, for the command line and the console: which messages
 * have it, whether the window of each later answer had it, and what removed it. The window itself
 * decides, because a summary or a shortened result may or may not keep the phrase.
 */
import type { components } from './api.ts';
import type { Client } from './client.ts';
import { hasCode } from './errors.ts';
import { excerpt, textsOf, textWith } from './phrases.ts';
import type { Message } from './types.ts';

type Explanation = components['schemas']['Explanation'];
type Compaction = components['schemas']['Compaction'];

/** Bounds of one trace. It keeps the newest, and `next_to_seq` leads to older answers. */
const MENTIONS_MAX = 100;
const ANSWERS_MAX = 30;
const SCANNED_MAX = 2000;

/** Roles by which stored messages name the model. */
export const MODEL_ROLE = /^(assistant|model|ai|bot)$/;

export type Cause = NonNullable<Explanation['messages'][number]['rule']> | 'edit' | 'removal';

/** Whether one window had the phrase. A `seq` of null stands for a summary. */
export type Verdict =
  | { readonly state: 'had'; readonly seq: number | null }
  | {
      readonly state: 'lost';
      readonly seq: number | null;
      readonly cause: Cause;
      readonly at_version: number;
    }
  | { readonly state: 'unsaid' | 'unavailable' };

export type Loss = Extract<Verdict, { state: 'lost' }>;

type Place = Pick<Message, 'seq' | 'role' | 'inserted_at'>;

interface Line extends Place {
  readonly text: string;
}

/** A content of a message that has the phrase. */
export interface Mention extends Line {
  /** Version of the edit that wrote it; 0 for the first content. */
  readonly since: number;
  /** The change that ended it; null while it is current. */
  readonly ended: { readonly cause: 'edit' | 'removal'; readonly at_version: number } | null;
}

export interface Answer extends Line {
  /** Of the window before the answer. */
  readonly version: number;
  readonly verdict: Verdict;
}

interface Cut extends Pick<Compaction, 'before' | 'after'> {
  /** The message whose append made the cut; null if that is not known. */
  readonly seq: number | null;
  /** Time of that message, which an import may have set, or else of the cut. */
  readonly at: string;
  /** null: the window was within its tokens, such as at the policy's limit of messages. */
  readonly token_budget: number | null;
}

export interface Trace {
  readonly phrase: string;
  /** Oldest first, as are the answers. */
  readonly mentions: readonly Mention[];
  readonly answers: readonly Answer[];
  /** For the newest window; null in a trace of older answers. */
  readonly now: Verdict | null;
  /** Edited and removed contents were searched from this message on. */
  readonly edits_from_seq: number;
  readonly next_to_seq: number | null;
  /** The cut of the latest loss, with the budget at that time; null if it had another cause. */
  readonly cut: Cut | null;
}

export interface TraceQuery {
  readonly id: string;
  readonly phrase: string;
  /** Ignores later messages. */
  readonly toSeq?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Throws FastpacaError. */
export async function tracePhrase(client: Client, query: TraceQuery): Promise<Trace> {
  const { id, phrase, signal } = query;
  const context = client.context(id);
  const info = await context.info({ signal });
  const toSeq = Math.min(query.toSeq ?? Infinity, info.last_seq);
  const fromSeq = Math.max(1, toSeq - SCANNED_MAX + 1);
  const found = await context.find(phrase, { limit: MENTIONS_MAX, to_seq: toSeq, signal });
  const range = { from_seq: fromSeq, to_seq: toSeq, include: 'all', attachments: 'links' } as const;
  const log = await scan(toSeq === 0 ? [] : context.messages({ ...range, signal }), phrase);
  const unchanged = found
    .filter(({ seq }) => !log.changed.some((mention) => mention.seq === seq))
    .map(({ snippet, ...rest }) => ({
      ...rest,
      text: excerpt(snippet, phrase),
      since: 0,
      ended: null,
    }));
  const mentions = [...unchanged, ...log.changed].sort((a, b) => a.seq - b.seq);

  const windows = new Windows(client, query, mentions);
  const now = toSeq === info.last_seq ? await windows.verdict(info.version, Infinity) : null;
  // Without a mention, only a summary can have the phrase.
  const firstSeq = mentions[0]?.seq ?? (now?.state === 'unsaid' ? Infinity : 0);
  const later = log.answers.filter(({ seq }) => seq > firstSeq);
  const answers: Answer[] = [];
  for (const answer of later.slice(-ANSWERS_MAX)) {
    answers.push({ ...answer, verdict: await windows.verdict(answer.version, answer.seq) });
  }
  let next: number | null = null;
  if (later.length > ANSWERS_MAX) next = (answers[0]?.seq ?? 1) - 1;
  else if (firstSeq < fromSeq - 1) next = fromSeq - 1;
  else if (found.length === MENTIONS_MAX && firstSeq > 1) next = firstSeq;
  const loss = [now, ...answers.map(({ verdict }) => verdict)].findLast(
    (verdict) => verdict?.state === 'lost',
  );
  const cut =
    loss === undefined ? null : await windows.cutOf(loss, log.byVersion.get(loss.at_version));
  return { phrase, mentions, answers, now, edits_from_seq: fromSeq, next_to_seq: next, cut };
}

/** The model's answers, the mentions in edited or removed messages, and each version's message. */
async function scan(messages: AsyncIterable<Message> | readonly Message[], phrase: string) {
  const answers: Omit<Answer, 'verdict'>[] = [];
  const changed: Mention[] = [];
  const byVersion = new Map<number, Place>();
  let previous: Message | undefined;
  // Former contents precede their message.
  for await (const message of messages) {
    const { seq, role, parts, inserted_at, version, replaced_at_version: until } = message;
    const since = previous?.seq === seq ? (previous.replaced_at_version ?? 0) : 0;
    const isEdit = since > 0;
    previous = message;
    const line = { seq, role, inserted_at };
    if (!isEdit) byVersion.set(version, line);
    if (!isEdit && MODEL_ROLE.test(role)) {
      // Arguments of calls would read as the model's words.
      const words = textsOf(parts.filter(({ type }) => type === 'text')).join(' ');
      const text = excerpt(textWith(parts, phrase) ?? (words || textsOf(parts).join(' ')), phrase);
      answers.push({ ...line, text, version: version - 1 });
    }
    const last = changed.at(-1);
    if (isEdit && last?.seq === seq && last.ended?.at_version === since) {
      changed[changed.length - 1] = { ...last, ended: { cause: 'edit', at_version: since } };
    }
    const text = isEdit || until !== undefined ? textWith(parts, phrase) : undefined;
    if (text === undefined) continue;
    const ended = until === undefined ? null : ({ cause: 'removal', at_version: until } as const);
    changed.push({ ...line, text: excerpt(text, phrase), since, ended });
  }
  return { answers, changed, byVersion };
}

/** Reads past windows, each once. */
class Windows {
  readonly #client: Client;
  readonly #query: TraceQuery;
  readonly #mentions: readonly Mention[];
  readonly #holders = new Map<number, number | null | undefined>();

  constructor(client: Client, query: TraceQuery, mentions: readonly Mention[]) {
    this.#client = client;
    this.#query = query;
    this.#mentions = mentions;
  }

  /** For the window of `version`, which the messages before `beforeSeq` made. */
  async verdict(version: number, beforeSeq: number): Promise<Verdict> {
    try {
      const holder = await this.#holder(version);
      if (holder !== undefined) return { state: 'had', seq: holder };
      const said = this.#mentions.filter(({ seq, since }) => seq < beforeSeq && since <= version);
      const newest = said.at(-1);
      if (newest === undefined) return { state: 'unsaid' };
      const verdict = await this.#fate(newest, version);
      if (verdict.state !== 'lost') return verdict;
      // A summary or an older message may have kept the phrase for longer.
      const isKept = (await this.#holder(verdict.at_version)) !== undefined;
      return isKept ? await this.#loss(verdict.at_version, version) : verdict;
    } catch (error) {
      // Windows with erased messages, and those from before a fork, cannot be read.
      if (hasCode(error, 'invalid_request')) return { state: 'unavailable' };
      throw error;
    }
  }

  async cutOf(
    { cause, at_version: version }: Loss,
    message: Place | undefined,
  ): Promise<Cut | null> {
    const cut = await this.#compaction(version);
    if (cut === null || cut.rule !== cause || cause === 'compact') return null;
    const query = { explain: true, at_version: version, limit: 1 };
    const { arithmetic } = await this.#get<Explanation>('context', query);
    const isFull = cut.before.tokens > arithmetic.trigger_tokens;
    const token_budget = isFull ? arithmetic.token_budget : null;
    const { seq = null, inserted_at: at = cut.made_at } = message ?? {};
    return { seq, at, before: cut.before, after: cut.after, token_budget };
  }

  async #compaction(version: number): Promise<Compaction | null> {
    const page = { cursor: version, limit: 1 };
    const [cut] = (await this.#get<{ compactions: Compaction[] }>('compactions', page)).compactions;
    return cut?.version === version ? cut : null;
  }

  /** The newest message of a window that has the phrase: null for a summary, undefined for none. */
  async #holder(version: number): Promise<number | null | undefined> {
    if (!this.#holders.has(version)) {
      const { id, phrase, signal } = this.#query;
      const options = { at_version: version, attachments: 'links', signal } as const;
      const { messages } = await this.#client.context(id).window(options);
      const holder = messages.reverse().find(({ parts }) => textWith(parts, phrase) !== undefined);
      this.#holders.set(version, holder && (holder.seq ?? null));
    }
    return this.#holders.get(version);
  }

  /** The first change that removed one mention from the window, up to `version`. */
  async #fate({ seq, ended }: Mention, version: number): Promise<Verdict> {
    const end = ended !== null && ended.at_version <= version ? ended : null;
    const at = end === null ? version : end.at_version - 1;
    const query = { explain: true, at_version: at, from_seq: seq, limit: 1 };
    const [one] = (await this.#get<Explanation>('context', query)).messages;
    // A stripped message may have kept the phrase until it was edited.
    const isEnded = end !== null && (await this.#holder(at)) !== undefined;
    if (isEnded) return { state: 'lost', seq, ...end };
    if (one === undefined) return { state: 'unavailable' };
    if (one.rule === null) return end ? { state: 'lost', seq, ...end } : { state: 'had', seq };
    return { state: 'lost', seq, cause: one.rule, at_version: one.at_version ?? at };
  }

  /** Binary search between a version that had the phrase and a later one without it. */
  async #loss(withPhrase: number, without: number): Promise<Verdict> {
    let [low, high] = [withPhrase, without];
    while (high - low > 1) {
      const middle = Math.floor((low + high) / 2);
      if ((await this.#holder(middle)) === undefined) high = middle;
      else low = middle;
    }
    const seq = (await this.#holder(low)) ?? null;
    const mention = this.#mentions.filter((one) => one.seq === seq && one.since <= low).at(-1);
    if (mention !== undefined) return this.#fate(mention, high);
    const cause = (await this.#compaction(high))?.rule ?? 'budget';
    return { state: 'lost', seq, cause, at_version: high };
  }

  #get<T>(name: string, query: Readonly<Record<string, number | boolean>>): Promise<T> {
    const { id, signal } = this.#query;
    const path = `/contexts/${encodeURIComponent(id)}/${name}`;
    return this.#client.request<T>({ path, query, signal });
  }
}
