/**
 * The digests by which a request finds its conversation. Each answer leaves three marks, and a
 * later request that has this answer computes the same ones:
 *
 *   exact   the system prompt and all messages up to the answer's end
 *   said    the answer alone, with as many answers before it as make it telling
 *   asked   all messages before the answer, for programs that rewrite or only name it;
 *           or the id of its last item, while these messages are too few to tell
 */
import { createHash, hash, type Hash } from 'node:crypto';
import type { LruCache } from '../../base/lru-cache.ts';
import { speakerNamed } from '../../messages/roles.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { itemsOf } from '../plan/history.ts';
import { namedId } from '../plan/item-references.ts';
import { promptOf } from '../plan/log-changes.ts';

const MARK_CHARS = 22;
const CHAIN_CHARS = 8;
/** Shorter answers, such as "Done.", and shorter histories are equal in many conversations. */
const TELLING = { answerChars: 32, historyChars: 64 };
const SAID_ANSWERS_MAX = 4;
/** A request is looked up by so many of its newest answers, and by its first. */
const NEWEST_MAX = 3;
/** So many answers follow a checkpoint, because programs move the cache marks between them. */
const UNSETTLED = 2;
const ROLE = 'assistant: ';
const ITEM = 'item: ';

export interface Marks {
  readonly exact: string;
  /** Null if they would not be telling. */
  readonly said: string | null;
  readonly asked: string | null;
  /** After a prefill: as `said`, for the model's own words. */
  readonly rest?: string | null;
  /** The history is long enough for `exact` to tell whose it is. */
  readonly isTelling: boolean;
  /** As `exact`, without the system prompt. A receipt has it while the log equals the program's history. */
  readonly chain: string;
}

/** An answer in a request. */
export interface Step extends Marks {
  /** Index of the message after it. */
  readonly end: number;
}

/** The keys of an answer, or of the messages between two answers. */
interface Run {
  readonly isAnswer: boolean;
  readonly keys: string[];
  end: number;
}

interface Said {
  readonly digest: string;
  readonly chars: number;
}

/** A trail just before an answer. A request with the same bytes up to there reads only the rest. */
export interface Checkpoint {
  readonly steps: readonly Step[];
  readonly history: Hash;
  readonly chars: number;
  readonly said: Said[];
}

interface Earlier {
  readonly cache: LruCache<Checkpoint>;
  readonly api: string;
  /** See ModelRequest. */
  readonly prefixes: readonly string[];
}

export class Trail {
  /** Newest first. */
  readonly steps: Step[] = [];
  readonly #scope: string;
  readonly #prompt: string;
  #history = createHash('sha256');
  #chars = 0;
  /** The newest answers, oldest first. */
  #said: Said[] = [];
  /** The answer's first words, if they end the request, and the trail before them. */
  readonly #prefill?: { readonly parts: ItemMessage['parts']; readonly before: Trail };

  /** `scope`: marks of different scopes never meet. */
  constructor(scope: string, messages: readonly ItemMessage[], earlier?: Earlier) {
    const prompt = promptOf(messages);
    this.#scope = scope;
    this.#prompt = hash('sha256', JSON.stringify(itemsOf(prompt).map(({ key }) => key)));
    const unread = earlier && this.#resume(earlier);
    const runs = runsOf(messages, unread ? messages.length - unread : prompt.length);
    const answers = runs.filter(({ isAnswer }) => isAnswer);
    // The steps of the checkpoint need the answers before them.
    const recent = answers.slice(1 - UNSETTLED - NEWEST_MAX - SAID_ANSWERS_MAX);
    const settled = runs[runs.findIndex((run) => run === answers.at(-UNSETTLED)) - 1];
    for (const run of runs) {
      if (run === answers[0] || recent.includes(run)) this.#addStep(run);
      else this.#add(run.keys);
      if (earlier && run === settled) this.#keep(earlier, messages.length - run.end);
    }
    const [newest] = this.steps;
    if (newest?.end !== messages.length || runs.at(-1)?.keys.length !== 1) return;
    // A prefill is no rewritten answer.
    this.steps[0] = { ...newest, asked: null };
    const before = new Trail(scope, messages.slice(0, -1));
    this.#prefill = { parts: messages.at(-1)?.parts ?? [], before };
  }

  /** The marks of the answer to the whole request. Call it once. */
  answeredBy(messages: readonly ItemMessage[]): Marks {
    const id = messages.at(-1)?.id;
    const keys = runsOf(messages, 0).flatMap((run) => run.keys);
    const own = this.#addAnswer(keys, id === undefined ? undefined : `${ITEM}${id}`);
    const [first] = messages;
    if (this.#prefill === undefined || first === undefined) return own;
    const joined = messages.with(0, { ...first, parts: [...this.#prefill.parts, ...first.parts] });
    return { ...this.#prefill.before.answeredBy(joined), rest: own.said, chain: own.chain };
  }

  /** Goes on from the newest checkpoint, and returns the number of messages after it. */
  #resume({ cache, api, prefixes }: Earlier): number | undefined {
    for (const [i, prefix] of prefixes.entries()) {
      const start = cache.get(this.#mark(api, this.#prompt + prefix));
      if (start === undefined) continue;
      this.steps.push(...start.steps);
      this.#history = start.history.copy();
      this.#chars = start.chars;
      this.#said = start.said;
      return i + 1;
    }
    return undefined;
  }

  #keep({ cache, api, prefixes }: Earlier, unread: number): void {
    const prefix = prefixes[unread - 1];
    if (prefix === undefined) return;
    const history = this.#history.copy();
    const checkpoint = { steps: [...this.steps], history, chars: this.#chars, said: this.#said };
    cache.keep(this.#mark(api, this.#prompt + prefix), checkpoint);
  }

  #addStep({ keys, end }: Run): void {
    const count = this.steps.unshift({ ...this.#addAnswer(keys), end });
    if (count > NEWEST_MAX + 1) this.steps.splice(NEWEST_MAX, 1);
  }

  #add(keys: readonly string[]): void {
    for (const key of keys) {
      this.#history.update(`${key.length}:`).update(key);
      this.#chars += key.length;
    }
  }

  #addAnswer(keys: readonly string[], item = keys.findLast((key) => key.startsWith(ITEM))): Marks {
    const asking = this.#isTelling ? this.#digest : item;
    const asked = asking === undefined ? null : this.#mark('asked', asking);
    this.#add(keys);
    const chars = keys.reduce(
      (sum, key) => sum + key.length - (key.startsWith(ROLE) ? ROLE.length : 0),
      0,
    );
    const said = { digest: hash('sha256', JSON.stringify(keys)), chars };
    this.#said = [...this.#said.slice(1 - SAID_ANSWERS_MAX), said];
    const digest = this.#digest;
    return {
      exact: this.#mark('exact', this.#prompt + digest),
      said: this.#saidMark(),
      asked,
      isTelling: this.#isTelling,
      chain: digest.slice(0, CHAIN_CHARS),
    };
  }

  #saidMark(): string | null {
    let digests = '';
    let chars = 0;
    for (const said of this.#said.toReversed()) {
      digests += said.digest;
      chars += said.chars;
      if (chars >= TELLING.answerChars) return this.#mark('said', digests);
    }
    return null;
  }

  get #isTelling(): boolean {
    return this.#chars >= TELLING.historyChars;
  }

  get #digest(): string {
    return this.#history.copy().digest('base64url');
  }

  #mark(kind: string, digest: string): string {
    return hash('sha256', `${kind} ${digest} ${this.#scope}`, 'base64url').slice(0, MARK_CHARS);
  }
}

/** The store keeps the first three. */
export function marksIn({ exact, said, asked, rest = null }: Marks): string[] {
  return [said, asked, rest, exact].filter((mark) => mark !== null);
}

/** The only mark of an exchange that is stored without its history. No request goes on there. */
export function besideMark({ exact, said, asked, chain }: Marks): string {
  return `+${asked ?? exact}${said ?? chain}`;
}

/** Reasoning has no keys, because programs drop it. */
function runsOf(messages: readonly ItemMessage[], from: number): Run[] {
  const runs: Run[] = [];
  for (const [index, message] of messages.slice(from).entries()) {
    const keys = keysOf(message);
    if (keys.length === 0) continue;
    const isAnswer = speakerNamed(message.role) === 'assistant';
    const last = runs.at(-1);
    if (last?.isAnswer === isAnswer) {
      for (const key of keys) last.keys.push(key);
      last.end = from + index + 1;
    } else {
      runs.push({ isAnswer, keys, end: from + index + 1 });
    }
  }
  return runs;
}

function keysOf(message: ItemMessage): string[] {
  if (message.parts[0]?.['type'] === 'item_reference') return [`${ITEM}${namedId(message)}`];
  return itemsOf([message]).map(({ key }) => key);
}
