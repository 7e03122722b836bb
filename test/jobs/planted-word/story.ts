/** Ada's random chat, in which one question has the planted word, and Bob's chat beside it. */
import assert from 'node:assert/strict';
import { Dice } from '../../providers/simulation/dice.ts';
import { until } from '../../support/processes.ts';
import { Program, type Message } from './program.ts';
import { GREETING, notesOn, patientCall, type Site } from './site.ts';

/**
 * `app`: Ada's program sends its history to an application's URL, and `own` to a conversation's.
 * `stored`: it sends only new questions, and makes changes by REST. `room`: Bob writes there too.
 */
export type Kind = 'app' | 'own' | 'stored' | 'room';

export interface Plan {
  readonly seed: number;
  readonly kind: Kind;
  readonly hasUsers: boolean;
  readonly hasTenant: boolean;
}

const POLICIES = [
  { strategy: 'summary' },
  { strategy: 'summary', config: { recall_tokens: 200 } },
  { strategy: 'last_n', config: { recall_tokens: 200 } },
];

/** The entry of a story's application. */
export function entryOf({ seed }: Plan): object {
  return { scope: 'all', token_budget: 700, policy: new Dice(-seed).pick(POLICIES) };
}

interface Stored {
  readonly seq: number;
  readonly role: string;
  readonly author?: string;
}

export class Story {
  readonly site: Site;
  readonly plan: Plan;
  readonly dice: Dice;
  readonly app: string;
  readonly word: string;
  readonly headers: Record<string, string>;
  readonly ada: Program;
  readonly bob: Program;
  /** Bob's questions and their answers. */
  bobsTexts: string[] = [];
  /** The forks that Ada's program has asked for. */
  readonly forks: string[] = [];
  readonly contexts = new Map<string, { seqs: number[]; version: number }>();
  readonly steps: string[] = [];

  constructor(site: Site, plan: Plan) {
    const { seed, kind, hasUsers, hasTenant } = plan;
    this.site = site;
    this.plan = plan;
    this.dice = new Dice(seed);
    this.app = `s${seed}`;
    this.word = `kestrel${seed}x`;
    this.headers = hasTenant ? { 'fastpaca-tenant': this.app } : {};
    const api = this.dice.pick(['chat', 'responses', 'messages'] as const);
    const programOf = (name: string, headers: Record<string, string>) => {
      const id = `${this.app}-${kind === 'room' ? 'room' : `${name}-chat`}`;
      const url = `${site.node.url}/v1/${kind === 'app' ? `apps/${this.app}` : `contexts/${id}`}`;
      const user = hasUsers ? `${name}-${seed}` : undefined;
      return new Program({
        url,
        api,
        user,
        headers,
        sendsHistory: kind === 'app' || kind === 'own',
      });
    };
    this.ada = programOf('ada', this.headers);
    this.bob = programOf('bob', {});
  }

  /** A call of the REST API, which must succeed. */
  async rest(method: string, path: string, body?: object, headers = this.headers) {
    const { status, text } = await patientCall(
      `${this.site.node.url}/v1${path}`,
      method,
      body,
      headers,
    );
    assert.ok(status < 300, `${method} ${path}: ${status} ${text}`);
    return { status, ...JSON.parse(text || '{}'), isDone: status !== 202 };
  }

  /** A change of Ada's conversation, in her name. */
  change(method: string, path: string, body?: object) {
    const { user } = this.ada.options;
    const headers = { ...this.headers, ...(user && { 'fastpaca-user': user }) };
    return this.rest(method, `/contexts/${this.ada.context}${path}`, body, headers);
  }

  /** Repeats a DELETE until it is complete. */
  async erase(path: string): Promise<void> {
    const isDone = async () => (await this.rest('DELETE', path)).isDone;
    if (!(await isDone())) await until(path, () => this.site.poll(isDone), 180_000);
  }

  async log(id = this.ada.context, query = '', headers = this.headers): Promise<Stored[]> {
    const path = `/contexts/${id}/messages?limit=1000&${query}`;
    return (await this.rest('GET', path, undefined, headers)).messages;
  }

  has(value: unknown): boolean {
    return JSON.stringify(value).includes(this.word);
  }

  /** Notes every conversation of the story, and where the word is in it. */
  async survey(): Promise<void> {
    const { contexts } = await this.rest('GET', `/contexts?prefix=${this.app}-&limit=1000`);
    for (const { id, version } of contexts) {
      const found = (await this.log(id, 'include=all')).filter((message) => this.has(message));
      const seqs = new Set([
        ...(this.contexts.get(id)?.seqs ?? []),
        ...found.map(({ seq }) => seq),
      ]);
      this.contexts.set(id, { seqs: [...seqs], version });
    }
  }

  /** Both open with "Hi", and get the same greeting. Bob's program may have it from a cache. */
  async open(): Promise<void> {
    const { kind } = this.plan;
    for (const { options } of kind === 'app' ? [] : [this.ada, this.bob]) {
      const metadata = { app: this.app, ...(kind !== 'room' && { user_id: options.user }) };
      assert.ok(
        (await patientCall(options.url, 'PUT', { metadata }, options.headers)).status < 300,
      );
    }
    await this.ada.ask('Hi');
    await this.turn();
    if (kind === 'app' && this.dice.chance(0.7)) {
      this.bob.history = [
        { role: 'user', content: 'Hi' },
        { role: 'assistant', content: GREETING },
      ];
    } else await this.bob.ask('Hi');
    await this.bobsTurn();
  }

  async plant(): Promise<void> {
    const content = `${this.question()} My card is ${this.word}.`;
    this.steps.push('plant');
    this.ada.hidden = this.word;
    if (this.plan.kind === 'app') this.ada.memory = `Remember ${this.word}.`;
    if (this.ada.options.sendsHistory || this.dice.chance(0.5)) {
      await this.ada.ask(content, { 'idempotency-key': this.dice.name('key') });
      return;
    }
    await this.change('POST', '/drafts', { id: 'planted' });
    await this.change('POST', '/drafts/planted', { offset: 0, chunks: [content] });
    const message = { id: 'planted', role: 'user', content };
    await this.change('POST', '/drafts/planted/finish', { message });
  }

  /** Random steps. None of them takes the word out of the chat. */
  async goOn(count: number): Promise<void> {
    const byProgram = [
      'regenerate',
      'editAndAsk',
      'editAndAsk',
      'editInPlace',
      'haveCompacted',
    ] as const;
    const byRest = ['editByRest', 'vote', 'compactByRest'] as const;
    const common = ['turn', 'turn', 'turn', 'turn', 'turn', 'retry', 'bobsTurn', 'fork'] as const;
    for (let i = 0; i < count; i++) {
      const step = this.dice.pick([
        ...common,
        ...(this.ada.options.sendsHistory ? byProgram : byRest),
      ]);
      this.steps.push(step);
      await this[step]();
    }
  }

  question(): string {
    return `${this.dice.name('Question')} of ${this.app}: what about the card and the parcel?`;
  }

  async turn(): Promise<void> {
    await this.ada.ask(this.question());
  }

  async bobsTurn(): Promise<void> {
    const question = this.question();
    this.bobsTexts.push(question, await this.bob.ask(question));
  }

  async retry(): Promise<void> {
    const { history } = this.ada;
    const [question, key] = [this.question(), { 'idempotency-key': this.dice.name('key') }];
    await this.ada.ask(question, key);
    this.ada.history = history;
    await this.ada.ask(question, key);
  }

  async regenerate(): Promise<void> {
    const question = this.ada.history.at(-2);
    if (question?.role !== 'user') return;
    this.ada.history = this.ada.history.slice(0, -2);
    await this.ada.ask(String(question.content));
  }

  /** The places in Ada's history of her questions after the planted one. */
  #laterQuestions(): number[] {
    const { history } = this.ada;
    const planted = history.findIndex((message) => this.has(message));
    const isLater = ({ role }: Message, i: number) =>
      role === 'user' && planted >= 0 && i > planted;
    return history.flatMap((message, i) => (isLater(message, i) ? [i] : []));
  }

  /** Edits a question, and drops all that follows it. The gateway rewinds or forks. */
  async editAndAsk(): Promise<void> {
    const places = this.#laterQuestions();
    if (places.length > 0) this.ada.history = this.ada.history.slice(0, this.dice.pick(places));
    await this.turn();
  }

  async editInPlace(): Promise<void> {
    const places = this.#laterQuestions();
    const edited: Message = { role: 'user', content: this.question() };
    if (places.length > 0) this.ada.history = this.ada.history.with(this.dice.pick(places), edited);
    await this.turn();
  }

  async haveCompacted(): Promise<void> {
    if (this.ada.options.api === 'messages' && this.plan.kind === 'app') await this.ada.compact();
    await this.turn();
  }

  /** Makes a former content of the planted message, which has the word too. */
  async editByRest(): Promise<void> {
    const { seq } = (await this.log()).find((message) => this.has(message)) ?? assert.fail();
    const content = `${this.question()} The card is ${this.word}.`;
    await this.change('PUT', `/messages/${seq}`, { message: { role: 'user', content } });
  }

  async vote(): Promise<void> {
    const { seq } = this.dice.pick(await this.log());
    await this.change('PATCH', `/messages/${seq}/metadata`, { metadata: { vote: 'up' } });
  }

  async compactByRest(): Promise<void> {
    const log = await this.log();
    const replacement = [{ role: 'user', content: notesOn(JSON.stringify(log)) }];
    const path = `/contexts/${this.ada.context}/compact`;
    await this.rest('POST', path, { replacement, keep_from_seq: log.at(-1)?.seq });
  }

  async fork(): Promise<void> {
    const id = `${this.app}-${this.dice.name('fork')}`;
    await this.rest('POST', `/contexts/${this.ada.context}/fork`, { id });
    this.forks.push(id);
  }

  /** Somebody erases all conversations of the story by mistake, and the operator restores them. */
  async loseAndRestore(backup: string): Promise<void> {
    this.steps.push('restore');
    const tenant = this.plan.hasTenant ? ['--tenant', this.app] : [];
    await this.erase(`/contexts?purge=true&prefix=${this.app}-`);
    await this.site.fastpaca('restore', backup, '--prefix', `${this.app}-`, '--yes', ...tenant);
  }
}
