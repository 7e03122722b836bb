/** One conversation in both stores, and random content for it. */
import { createHash, hash } from 'node:crypto';
import type { Dice } from '../../providers/simulation/dice.ts';
import { MESSAGE_BYTES_MAX } from './store.ts';
import type { Twins } from './twins.ts';

export const WORDS = ['parcel', 'brakes', 'invoice', 'żółw', 'refund', 'harbour'];
export const MODELS = ['gpt-4o', 'gpt-4o-mini', 'unpriced'];
/** UTF-8 and UTF-16 sort the last two differently. */
const NAMES = ['a', 'Z', '\uff5e', '😀'];
const POLICIES = [
  { strategy: 'last_n', config: { limit: 4 } },
  { strategy: 'last_n', config: { limit: 6, recall_tokens: 300 } },
  { strategy: 'last_n', config: {} },
  { strategy: 'skip_parts', config: { limit: 12, mask: true } },
  { strategy: 'summary', config: { limit: 4 } },
  { strategy: 'summary', config: { limit: 8, recall_tokens: 300 } },
  { strategy: 'manual', config: {} },
];

export class Chat {
  readonly twins: Twins;
  readonly dice: Dice;
  readonly id: string;
  /** Earlier calls that may be repeated. */
  readonly retries: (() => Promise<unknown>)[] = [];
  readonly files: string[] = [];
  readonly messageIds: string[] = [];
  readonly removedSeqs: number[] = [];
  /** A short conversation with ids is not trimmed. */
  readonly #hasIds: boolean;
  readonly #openCalls: string[] = [];

  constructor(twins: Twins, dice: Dice, id: string) {
    this.twins = twins;
    this.dice = dice;
    this.id = id;
    this.#hasIds = dice.chance(0.35);
  }

  get header() {
    return this.twins.hot.headerOf(this.id);
  }

  /** `line`: the method, and the path below the context's. */
  send(line: string, body?: object, headers = {}) {
    const [method, path = ''] = line.split(' ');
    return this.twins.send(`${method} /v1/contexts/${this.id}${path}`, body, headers);
  }

  sendWithKey(line: string, body: object) {
    const headers = { 'idempotency-key': this.dice.name('key') };
    const send = () => this.send(line, body, headers);
    this.retries.push(send);
    return send();
  }

  seq(): number {
    return this.dice.between(1, this.header?.lastSeq ?? 1);
  }

  version(): number {
    return this.dice.between(0, this.header?.version ?? 0);
  }

  /** One of the newest. */
  recent<T>(items: readonly T[], otherwise: T): T {
    return items.at(-this.dice.between(1, Math.min(3, items.length))) ?? otherwise;
  }

  settings(): object {
    const { dice } = this;
    return {
      token_budget: dice.pick([2000, 8000, 1_000_000]),
      policy: dice.pick(POLICIES),
      model: dice.pick(MODELS),
      metadata: { app: dice.pick(['shop', 'desk']) },
    };
  }

  sentence(): string {
    return `${this.dice.pick(WORDS)} ${this.dice.name('and')} ${this.dice.pick(WORDS)}. `;
  }

  /** Some fill a third of an image's page, and some are large texts. */
  text(): string {
    return this.dice.chance(0.88) ? this.sentence() : this.longText(this.dice.pick([0.8, 1.2]));
  }

  /** `share`: of the largest message. */
  longText(share: number): string {
    return this.sentence().padEnd(MESSAGE_BYTES_MAX * share, 'information ');
  }

  messages(count: number): object[] {
    return Array.from({ length: count }, () => {
      const id = this.dice.name(this.dice.pick(NAMES));
      this.messageIds.push(id);
      return { ...(this.#hasIds && { id }), ...this.message() };
    });
  }

  message(): object {
    const { dice } = this;
    const counted = { token_count: dice.between(10, 300) };
    const answered = dice.chance(0.7) ? this.#openCalls.shift() : undefined;
    if (answered !== undefined) {
      return { role: 'tool', tool_call_id: answered, content: this.text(), ...counted };
    }
    if (dice.chance(0.2))
      return { role: 'assistant', tool_calls: [this.#call(), this.#call()], content: null };
    const parts = [{ type: 'text', text: this.text() }];
    if (dice.chance(0.15)) return { role: 'user', parts: [...parts, this.#file()], ...counted };
    return {
      role: dice.pick(['user', 'user', 'assistant', 'assistant', 'system']),
      parts,
      ...counted,
    };
  }

  #call(): object {
    const id = this.dice.name(this.dice.pick(NAMES));
    this.#openCalls.push(id);
    return { id, type: 'function', function: { name: 'look', arguments: '{}' } };
  }

  #file(): object {
    const outputLength = this.dice.pick([60_000, 60_000, 300_000]);
    const bytes = createHash('shake256', { outputLength }).update(this.dice.pick(WORDS)).digest();
    this.files.push(hash('sha256', bytes));
    const url = `data:image/png;base64,${bytes.toString('base64')}`;
    return { type: 'file', mediaType: 'image/png', url };
  }
}
