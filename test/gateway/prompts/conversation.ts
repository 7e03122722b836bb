/** A random program and its model, with a store between them. The oracle judges each prompt. */
import assert from 'node:assert/strict';
import { Dice } from '../../providers/simulation/dice.ts';
import { json, refuse, send, serveModel, type Seen } from '../../support/model/index.ts';
import * as oracle from './oracle.ts';
import {
  DIALECTS,
  type Answer,
  type Call,
  type Json,
  type News,
  type Piece,
  type Result,
} from './wire.ts';

const APIS = ['chat', 'responses', 'messages'] as const;
const MODELS = { chat: 'gpt-6', responses: 'gpt-6', messages: 'claude-opus-5-5' };
/** Who keeps the history, and at which URL. `chained` names the previous response. */
const WAYS = ['own', 'own at an application', 'stored'] as const;
/** The cause of cuts: none, a budget, or refusals that state the model's size or do not. */
const LIMITS = ['none', 'budget', 'budget', 'stated size', 'unstated size'] as const;
const MISHAPS = ['model fails', 'answer is lost', 'answer is discarded'] as const;
const WORDS = 'the order was sent to a store near your old house last week'.split(' ');
const CHARS_PER_TOKEN = 4;
/** With so few, all that a cut must keep nearly always fits the smallest limit. */
const SLOW_CALLS_MAX = 2;
const TOOL_CHANGES_MAX = 4;

/** The steps of open calls, which no cut may drop, exceed the model's size. */
class Outgrown extends Error {}

/** How often each event has happened. */
export type Tally = Record<string, number>;

interface Options {
  readonly tally: Tally;
  readonly trace?: ((line: string) => void) | undefined;
}

/** The model's server. Conversations may run side by side, since each has a model of its own. */
export async function startSimulation() {
  const playing = new Map<unknown, Conversation>();
  const server = await serveModel((seen) => {
    const conversation = playing.get(seen.body['model']);
    return conversation === undefined ? json(seen, { data: [] }) : conversation.serve(seen);
  });
  return {
    ...server,
    /** Plays one conversation through the store at `url`. A failure names its seed. */
    async play(url: string, seed: number, options: Options): Promise<void> {
      const conversation = new Conversation(url, seed, options);
      playing.set(conversation.model, conversation);
      try {
        await conversation.play();
      } catch (cause) {
        const problem = cause instanceof Error ? cause.message : String(cause);
        throw new Error(`seed ${seed} (${conversation.describe()}): ${problem}`, { cause });
      } finally {
        playing.delete(conversation.model);
      }
    },
  };
}

function styleOf(seed: number, dice: Dice) {
  const api = APIS[seed % APIS.length] ?? 'chat';
  return {
    api,
    way: dice.pick(api === 'responses' ? ([...WAYS, 'chained'] as const) : WAYS),
    limit: dice.pick(LIMITS),
    tokens: dice.between(1200, 2400),
    isStreamed: dice.chance(0.3),
    callChance: dice.pick([0.2, 0.6, 0.9]),
    calls: dice.between(12, 24),
  };
}

class Conversation {
  readonly model: string;
  readonly #url: string;
  readonly #dice: Dice;
  readonly #options: Options;
  readonly #style;
  readonly #dialect;
  readonly #system;
  readonly #history: Json[] = [];
  /** Calls of the newest answer that need a result in the next request. */
  #dueCalls: readonly Call[] = [];
  readonly #slowCalls = new Set<string>();
  readonly #changedTools: string[] = [];
  #effort: string | undefined;
  #responseId: string | undefined;
  #turns = 0;
  #requests = 0;
  #failsNext = false;
  /** The prompts that the model has answered since the program's last request. */
  readonly #answered: { prompt: Piece[]; answer: Answer }[] = [];
  #previous: { prompt: Piece[]; expected: oracle.Expected } | undefined;

  constructor(url: string, seed: number, options: Options) {
    this.#dice = new Dice(seed);
    this.#options = options;
    this.#style = styleOf(seed, this.#dice);
    this.#dialect = DIALECTS[this.#style.api];
    this.#system = this.#dice.chance(0.7) ? this.#dialect.systemOf(this.#text(30)) : {};
    this.model = `${MODELS[this.#style.api]}-seed-${seed}`;
    const isNamed = this.#style.way === 'own' || this.#style.way === 'stored';
    this.#url = `${url}/v1/${isNamed ? 'contexts' : 'apps'}/seed-${seed}/${this.#dialect.path}`;
  }

  describe(): string {
    const { api, way, limit } = this.#style;
    return `${api}, ${way}, ${limit}, request ${this.#requests}`;
  }

  async play(): Promise<void> {
    try {
      while (this.#turns++ < this.#style.calls) await this.#turn();
    } catch (error) {
      if (!(error instanceof Outgrown)) throw error;
      this.#count('conversations whose open calls outgrew the model');
    }
  }

  /** The model. */
  serve(seen: Seen): void {
    const { limit, tokens } = this.#style;
    const sent = Math.ceil(seen.text.length / CHARS_PER_TOKEN);
    if (limit.endsWith('size') && sent > tokens) {
      this.#count('refusals');
      this.#trace(`refused ${sent} tokens of ${tokens}`, this.#dialect.piecesOf(seen.body));
      const numbers = limit === 'stated size' ? `: ${sent} tokens > ${tokens} maximum` : '';
      return refuse(seen, `prompt is too long${numbers}`);
    }
    if (this.#failsNext) return json(seen, { error: { type: 'api_error', message: 'Down' } }, 500);
    const answer = this.#answer();
    this.#answered.push({ prompt: this.#dialect.piecesOf(seen.body), answer });
    const usage = { input_tokens: sent, output_tokens: 20 };
    const envelope = { id: answer.id, model: this.model, tokens: usage };
    send(seen, this.#dialect.encode(this.#dialect.outputOf(answer), envelope));
  }

  #answer(): Answer {
    const dice = this.#dice;
    const count = dice.chance(this.#style.callChance) ? dice.pick([1, 1, 2]) : 0;
    const mayBeSlow = this.#dialect.slowCalls !== null && this.#slowCalls.size < SLOW_CALLS_MAX;
    const calls = Array.from({ length: count }, (_, i) => ({
      id: dice.name('call'),
      isSlow: mayBeSlow && i === 0 && dice.chance(0.3),
    }));
    const text = count === 0 || dice.chance(0.3) ? this.#text(60) : null;
    return { id: dice.name('answer'), text, calls };
  }

  async #turn(): Promise<void> {
    const openCalls = [...this.#dueCalls.map(({ id }) => id), ...this.#slowCalls];
    const news = this.#news();
    const added = this.#dialect.messagesOf(news);
    this.#history.push(...added);
    const expected = {
      unanswered: oracle.labelsIn([...news.results.map(({ text }) => text), ...news.texts].join()),
      openCalls,
      changedTools: [...this.#changedTools],
      effort: this.#effort,
      all: new Set(oracle.labelsIn(JSON.stringify([this.#system, this.#history]))),
    };
    const answer = await this.#ask(this.#requestOf(added), expected);
    this.#history.push(...this.#dialect.outputOf(answer));
    const isAsync = ({ isSlow }: Call) => isSlow && this.#dialect.slowCalls === 'async';
    this.#dueCalls = answer.calls.filter((call) => !isAsync(call));
    for (const { id } of answer.calls.filter(isAsync)) this.#slowCalls.add(id);
  }

  #news(): News {
    const dice = this.#dice;
    const later = [...this.#slowCalls].flatMap((id) => this.#laterResult(id));
    const due = this.#dueCalls.map(({ id, isSlow }): Result => {
      // A model of a small size refuses such a result, and no cut of a program's history can help.
      const isHuge = this.#style.limit === 'budget' && dice.chance(0.04);
      if (!isSlow) return { id, text: this.#text(isHuge ? 3000 : 200) };
      this.#slowCalls.add(id);
      return { id, text: this.#text(10), status: 'running' };
    });
    const results = [...due, ...later];
    const count = results.length === 0 ? dice.pick([1, 1, 1, 2]) : Number(dice.chance(0.15));
    const texts = Array.from({ length: count }, () => this.#text(100));
    return { results, texts, directives: dice.chance(0.2) ? this.#directive() : [] };
  }

  #laterResult(id: string): Result[] {
    if (this.#dice.chance(0.12)) {
      this.#slowCalls.delete(id);
      this.#count('outcomes of slow calls');
      return [{ id, text: this.#text(60), status: 'completed' }];
    }
    const isProgress = this.#dialect.slowCalls === 'running' && this.#dice.chance(0.1);
    return isProgress ? [{ id, text: this.#text(10), status: 'running' }] : [];
  }

  #directive(): Json[] {
    const dice = this.#dice;
    if (this.#dialect.effortChange !== undefined && dice.chance(0.4)) {
      this.#effort = dice.pick(['low', 'medium', 'high']);
      return [this.#dialect.effortChange(this.#effort)];
    }
    if (this.#changedTools.length === TOOL_CHANGES_MAX) return [];
    const tool = dice.name('tool');
    this.#changedTools.push(tool);
    return [dice.pick(this.#dialect.toolChanges(tool))];
  }

  get #keepsHistory(): boolean {
    return this.#style.way.startsWith('own');
  }

  #requestOf(added: readonly Json[]): Json {
    const { way, api, isStreamed } = this.#style;
    const { fields, messages: system = [] } = this.#system;
    return {
      model: this.model,
      stream: isStreamed,
      ...(api === 'messages' && { max_tokens: 100 }),
      ...(way === 'chained' && { previous_response_id: this.#responseId }),
      ...fields,
      [this.#dialect.member]: [...system, ...(this.#keepsHistory ? this.#history : added)],
    };
  }

  /** Sends a request, and after a mishap sends it again. Returns the answer that the program keeps. */
  async #ask(request: Json, expected: oracle.Expected): Promise<Answer> {
    const dice = this.#dice;
    const mishap = dice.chance(0.2) ? dice.pick(MISHAPS) : null;
    const key = { 'idempotency-key': `${this.model}-${dice.name('key')}` };
    const retry = { 'x-stainless-retry-count': '1' };
    if (mishap === 'model fails') {
      this.#failsNext = true;
      const { status, text } = await this.#post(request, {});
      assert.ok(status === 500, `status ${status} in place of the model's failure: ${text}`);
      this.#failsNext = false;
      this.#count('retries');
      return this.#answerTo(request, expected, dice.pick([retry, {}]));
    }
    const answer = await this.#answerTo(request, expected, mishap === 'answer is lost' ? key : {});
    if (mishap === 'answer is lost') return this.#answerTo(request, expected, key, answer);
    // A first request has no history, so its repetition reads as a new question.
    const hasHistory = this.#keepsHistory && this.#turns > 1;
    const regenerates = mishap === 'answer is discarded' && hasHistory;
    return regenerates ? this.#answerTo(request, expected, {}, answer) : answer;
  }

  /** `earlier`: the answer to the same request, which the store may replay. */
  async #answerTo(request: Json, expected: oracle.Expected, headers: Json, earlier?: Answer) {
    if (earlier !== undefined) this.#count('retries');
    const response = await this.#post(request, headers);
    assert.ok(response.status === 200, `status ${response.status}: ${response.text}`);
    const answered = this.#answered.splice(0);
    for (const { prompt } of answered) this.#judge(prompt, expected, response.isCut);
    const answer = answered.at(-1)?.answer ?? earlier ?? assert.fail('the model was not asked');
    for (const label of oracle.labelsIn(JSON.stringify(answer)))
      assert.ok(response.text.includes(label), `the response lacks a part of its answer: ${label}`);
    this.#responseId = /"id":"(resp_[^"]+)"/.exec(response.text)?.[1];
    return answer;
  }

  async #post(request: Json, given: Json) {
    const { limit, tokens } = this.#style;
    const budget = limit === 'budget' && { 'fastpaca-budget': String(tokens) };
    const headers = { 'content-type': 'application/json', ...budget, ...given };
    this.#requests++;
    const response = await fetch(this.#url, {
      method: 'POST',
      headers,
      body: JSON.stringify(request),
    });
    const isCut = response.headers.get('fastpaca-cut') === 'true';
    const text = await response.text();
    if (this.#slowCalls.size > 0 && text.includes('prompt is too long')) throw new Outgrown();
    return { status: response.status, text, isCut };
  }

  #judge(prompt: Piece[], expected: oracle.Expected, isCut: boolean): void {
    this.#trace('answered', prompt);
    oracle.assertComplete(prompt, expected);
    oracle.assertNothingAdded(prompt, expected);
    const isWhole = oracle.isWhole(prompt, expected);
    assert.ok(isWhole || this.#style.limit !== 'none', 'the prompt is cut without a limit');
    assert.ok(isWhole || isCut, 'the response to a cut prompt lacks Fastpaca-Cut');
    this.#count(`prompts of ${this.#style.api}`);
    if (!isWhole && this.#slowCalls.size > 0) this.#count('cut prompts with a slow call');
    if (!isWhole && this.#changedTools.length > 0) this.#count('cut prompts with a directive');
    const before = this.#previous;
    this.#previous = { prompt, expected };
    if (before === undefined) return;
    if (this.#style.limit !== 'none' && oracle.isCutBetween(before, prompt))
      return this.#count('cuts');
    oracle.assertBeginsWith(prompt, before.prompt);
    if (!isWhole) this.#count('cut prompts that begin with the previous one');
  }

  #trace(event: string, prompt: readonly Piece[]): void {
    const name = ({ json: text }: Piece) => oracle.labelsIn(text).join('+') || text.slice(0, 70);
    this.#options.trace?.(`${this.describe()}, ${event}: ${prompt.map(name).join(' ')}`);
  }

  #text(wordsMax: number): string {
    const length = this.#dice.between(8, wordsMax);
    const words = Array.from({ length }, () => this.#dice.pick(WORDS));
    // The label comes second, because texts that begin alike look like an agent's outputs.
    return words.toSpliced(1, 0, this.#dice.name('text')).join(' ');
  }

  #count(event: string): void {
    const { tally } = this.#options;
    tally[event] = (tally[event] ?? 0) + 1;
  }
}
