/**
 * A random conversation of an application with the stand-ins: every request is a window of the store, and every answer is stored.
 * In between come cuts, edits, removals, rewinds, forks, compactions, late results, huge results, wild usage reports and changes of provider.
 */
import assert from 'node:assert/strict';
import { countedBudget, Cuts, inWindow } from '../../../src/contexts/index.ts';
import { stepStarts } from '../../../src/contexts/window/floor.ts';
import { revisionAt } from '../../../src/contexts/records/window-history.ts';
import { PROVIDERS } from '../../../src/providers/index.ts';
import { compact, policy, put, usage } from '../../support/contexts-fixture.ts';
import { RULES } from '../rules/index.ts';
import type { Request } from '../rules/json.ts';
import { Dice } from './dice.ts';
import { assertFilled, assertFloor } from './floor.ts';
import { assertOnlyMarksDiffer } from './marks.ts';
import { toBedrock, toGemini } from './native.ts';
import { routesOf, type Route, type Step, type Verdict } from './routes.ts';
import { newMessage, Store, type Message } from './store.ts';

/** Counts of events, over many conversations. */
export type Tally = Record<string, number>;

/** The state of the store when an answer is stored, or a window read. */
interface Circumstances {
  readonly format: string;
  readonly resultTokensMax: number;
  /** Kinds of parts that each run of skip_parts took. */
  readonly skipped: readonly string[];
  /** Null if the whole window fits. */
  readonly budget: number | null;
  /** Names in each message of the stored window: before skip_parts, after it, and within the budget. */
  readonly messages: readonly string[];
}

/** Whether the system message just before the question was not within the budget. */
function lacksLastNote({ messages: [, whole = '', fitted = ''] }: Circumstances): boolean {
  const note = /;(system_\d+;)user_\d+;$/.exec(whole)?.[1];
  return note !== undefined && !fitted.includes(note);
}

/** Throws if a provider refuses a request, if a window lacks its floor or is needlessly small, or if valid reasoning is left out. `trace` gets a line for each event. */
export async function simulate(
  seed: number,
  tally: Tally,
  trace?: (line: string) => void,
): Promise<void> {
  try {
    await new Conversation(seed, tally, trace).run();
  } catch (error) {
    throw new Error(`seed ${seed}: ${error instanceof Error ? error.message : String(error)}`, {
      cause: error,
    });
  }
}

class Conversation {
  readonly #dice: Dice;
  readonly #tally: Tally;
  readonly #trace: ((line: string) => void) | undefined;
  readonly #store = new Store();
  readonly #routes: readonly Route[];
  #route: Route;
  readonly #hasSavings: boolean;
  readonly #written = new Map<string, Circumstances>();
  readonly #invalidAtFork = new Set<string>();
  /** Written after a read over budget, while the budget or the window changed. */
  readonly #ofTwoBudgets = new Set<string>();
  readonly #late: Message[] = [];
  /** Contents before the edits so far. */
  #undo: (readonly [seq: number, Message])[] = [];

  constructor(seed: number, tally: Tally, trace?: (line: string) => void) {
    const dice = new Dice(seed);
    this.#dice = dice;
    this.#tally = tally;
    this.#trace = trace;
    this.#hasSavings = dice.chance(0.3);
    const { claude, responses, chat, sdkClaude, sdkGpt, ui, other } = routesOf(dice);
    const direct = [claude, claude, responses, chat, other];
    this.#routes = dice.pick([
      [claude],
      [claude],
      [claude],
      [responses],
      direct,
      direct,
      direct,
      [sdkClaude, sdkClaude, sdkGpt],
      [ui],
      [...direct, sdkClaude, sdkGpt, ui],
    ]);
    if (seed % 5 === 1) {
      const [gemini, bedrock] = [toGemini(dice), toBedrock(dice)];
      this.#routes = dice.pick([
        [gemini],
        [bedrock],
        [gemini, bedrock, ...this.#routes.slice(0, 3)],
      ]);
    }
    this.#route = dice.pick(this.#routes);
  }

  async run(): Promise<void> {
    const dice = this.#dice;
    const usual = this.#hasSavings ? 100 : 10;
    // By the call's id, so that an edit counts the same.
    this.#store.resultTokens = (id) =>
      /_\d*[13]3$|_3$/.test(id) ? 20_000 : id.endsWith('7') ? 150 : usual;
    this.#configure();
    if (dice.chance(0.7)) this.#append(this.#said('system'));
    for (let turns = dice.between(3, 8); turns > 0; turns--) {
      this.#append(this.#said('user'));
      await this.#answer();
      while (dice.chance(0.45)) this.#disturb();
      if (dice.chance(0.3)) this.#route = dice.pick(this.#routes);
    }
    for (const provider of PROVIDERS) {
      RULES[provider](this.#store.request(provider));
      assert.equal(
        this.#store.text({ provider }),
        this.#store.text({
          provider,
          atVersion: this.#store.version,
          revision: this.#store.rows.head.configRevision,
        }),
        'the cache has what the rows render to',
      );
    }
  }

  /** Another write may come first. */
  #storeAnswer(
    written: readonly Message[],
    asked: {
      window: { version: number; budget_tokens: number | null };
      wasTruncated: boolean;
      hasTwoBudgets: boolean;
    },
  ): void {
    const dice = this.#dice;
    const { window, wasTruncated, hasTwoBudgets } = asked;
    const budgetTokens = window.budget_tokens;
    const isRaced = dice.chance(0.03);
    if (isRaced)
      dice.pick([
        () => this.#compact(),
        () => this.#append(this.#said('user')),
        () => this.#edit(),
      ])();
    const signatures = JSON.stringify(written).match(/(sig|enc)_\d+/g) ?? [];
    if (hasTwoBudgets || (isRaced && wasTruncated))
      for (const signature of signatures) this.#ofTwoBudgets.add(signature);
    let circumstances: Circumstances | undefined;
    for (const signature of signatures)
      this.#written.set(signature, (circumstances ??= this.#circumstances(budgetTokens)));
    const named = isRaced || budgetTokens !== null ? { fastpaca_window: window } : {};
    this.#append(...written.map((one) => ({ ...one, metadata: { ...one.metadata, ...named } })));
  }

  /** Calls the model until it has no more calls. */
  async #answer(): Promise<void> {
    const dice = this.#dice;
    for (let steps = 0; steps < 3; steps++) {
      const budgetTokens = dice.chance(0.03) ? dice.between(40, 400) : null;
      const request = this.#read(budgetTokens);
      const window = { version: this.#store.version, budget_tokens: budgetTokens };
      for (const check of assertFloor(this.#store, request, budgetTokens)) this.#note(check);
      if (request.messages.length === 0) return;
      const wasTruncated = this.#store.rows.head.window.tokens > this.#room(budgetTokens);
      const hasTwoBudgets = this.#hasTwoBudgets(budgetTokens);
      let step = await this.#call(request);
      this.#judge(step.verdict, budgetTokens);
      const written = [...step.answer];
      // An agent loop that stores its steps at the end.
      if (
        step.results.length > 0 &&
        step.sent.length > 0 &&
        !['assistant', 'model'].includes(String(request.messages.at(-1)?.['role'])) &&
        dice.chance(0.25)
      ) {
        written.push(...step.results);
        step = await this.#call({ ...request, messages: [...request.messages, ...step.sent] });
        written.push(...step.answer);
      }
      this.#storeAnswer(written, { window, wasTruncated, hasTwoBudgets });
      if (dice.chance(0.15)) this.#report(window.version);
      for (const result of step.results) {
        if (dice.chance(0.1)) this.#late.push(result);
        else this.#append(result);
      }
      if (step.isPaused) this.#note('paused turns');
      if ((step.results.length === 0 && !step.isPaused) || dice.chance(0.15)) return;
    }
  }

  #room(budgetTokens: number | null): number {
    const { rows } = this.#store;
    return countedBudget(budgetTokens ?? rows.config('c')?.tokenBudget ?? 0, rows.head);
  }

  #hasTwoBudgets(budgetTokens: number | null): boolean {
    const { rows, version } = this.#store;
    const budgets = [version - 1, version].map((at) => {
      const settings = revisionAt(rows, 'c', at);
      return settings === null ? 0 : countedBudget(budgetTokens ?? settings.tokenBudget, settings);
    });
    return budgets[0] !== budgets[1] && rows.head.window.tokens > Math.min(...budgets);
  }

  #report(version: number): void {
    const { tokens } = this.#store.rows.head.window;
    const charged = this.#dice.pick([1, tokens, tokens + 60, 2 * tokens, 5 * tokens, 1e6]);
    this.#note('usage reports', version, charged);
    this.#store.run(usage(version, Math.max(1, charged)));
  }

  /** One request in four has cache marks. */
  #read(budgetTokens: number | null): Request {
    const provider = this.#route.format;
    const cacheTtl = (['5m', '1h'] as const)[this.#store.version % 8];
    const query = { provider, budgetTokens, cacheTtl };
    if (cacheTtl !== undefined && assertOnlyMarksDiffer(this.#store, query) > 0)
      this.#note('marked requests');
    return this.#store.request(provider, query);
  }

  #call(request: Request): Step | Promise<Step> {
    this.#note(`requests for=${this.#route.format}`, this.#route.name, request);
    return this.#route.call(request);
  }

  /** Reasoning that the provider would have accepted must not be missing, unless the window as stored lacks it too. */
  #judge({ kept, missing }: Verdict, budgetTokens: number | null): void {
    this.#tally['reasoning kept'] = (this.#tally['reasoning kept'] ?? 0) + kept.length;
    const stored = missing.length === 0 ? '' : this.#store.text({ budgetTokens });
    for (const signature of missing.filter((one) => stored.includes(`"${one}"`))) {
      const then = this.#written.get(signature) ?? assert.fail(`${signature} was never stored`);
      const now = this.#circumstances(budgetTokens);
      // The limits in docs/reference/providers.md: the two requests are equal, but the store cannot know.
      if (signature.startsWith('enc')) assert.fail(`valid reasoning was left out: ${signature}`);
      else if (then.format !== now.format) this.#note('valid, left out: other format');
      else if (then.resultTokensMax !== now.resultTokensMax)
        this.#note('valid, left out: other max_result_tokens');
      else if (now.skipped.includes('thinking'))
        this.#note('valid, left out: skip_parts took other blocks');
      else if (
        /thinking|reasoning/.test(then.skipped.join()) &&
        now.skipped.join() !== then.skipped.join()
      )
        this.#note('valid, left out: blocks that skip_parts took have returned');
      else if (this.#isShownInPart(signature, budgetTokens))
        this.#note('valid, left out: a message is shown in part');
      else if (then.budget !== now.budget || this.#ofTwoBudgets.has(signature))
        this.#note('valid, left out: other budget');
      else if (then.messages.some((names, i) => now.messages[i]?.startsWith(names) !== true))
        this.#note('valid, left out: an unsent message changed');
      else if (lacksLastNote(then))
        this.#note('valid, left out: a system message left with a step');
      else if (this.#invalidAtFork.has(signature))
        this.#note('valid, left out: invalid or unknown when it was forked');
      else assert.fail(`valid thinking was left out: ${signature}`);
    }
  }

  /** Whether steps have left, a result fills what the budget leaves, or one is shortened in the signature's own message. */
  #isShownInPart(signature: string, budgetTokens: number | null): boolean {
    const { rows } = this.#store;
    const { elements, truncated } = rows.window(budgetTokens);
    const mayLackSteps = truncated || rows.head.window.reduced !== undefined;
    return elements.some(({ row, kept, shrunk = [] }) => {
      if (mayLackSteps && kept !== null && stepStarts(row).length > 0) return true;
      if (shrunk.some(({ rule }) => rule === 'budget')) return true;
      return shrunk.length > 0 && Buffer.from(row.bytes).includes(`"${signature}"`);
    });
  }

  #circumstances(budgetTokens: number | null): Circumstances {
    const store = this.#store;
    const namesOf = (messages: readonly Message[]): string =>
      messages
        .map(({ parts }) => `${JSON.stringify(parts).match(/\b(?!sig|enc|rs)[a-zA-Z]+_\d+/g)};`)
        .join('');
    const held = store.log().filter(({ seq }) => inWindow(store.rows.head.window, seq));
    const budget = this.#room(budgetTokens);
    const whole = store.window({ full: true });
    const fitted = store.rows.head.window.tokens > budget ? store.window({ budgetTokens }) : whole;
    const messages = [held, whole, fitted].map(namesOf);
    return {
      format: this.#route.format,
      resultTokensMax: store.rows.head.window.shrink?.resultTokensMax ?? 0,
      skipped: store.rows.head.window.stripped.map(({ kinds }) => kinds.join()),
      budget: store.rows.head.window.tokens > budget ? budget : null,
      messages,
    };
  }

  #disturb(): void {
    const dice = this.#dice;
    const store = this.#store;
    const seq = this.#anyMessage()?.seq;
    if (seq === undefined) return;
    const changes: Record<string, () => void> = {
      edits: () => this.#edit(),
      'edits undone': () => {
        const [at = 0, content = null] = this.#undo.pop() ?? [];
        if (store.log().some((one) => one.seq === at)) store.edit(at, content);
      },
      removals: () => store.edit(seq, null),
      rewinds: () => store.rewind(seq),
      forks: () => {
        const sent = store.text({ provider: 'anthropic' }) + store.text({ provider: 'ai-sdk' });
        const { truncated } = store.rows.window();
        const { forkedFrom, cutCount, rules } = store.rows.head;
        const atSeq = dice.chance(0.5) ? null : seq;
        store.fork(atSeq);
        // The copy cannot tell what a read left out, nor earlier windows of a fork or before a refill.
        const isRewritten = (forkedFrom !== null && cutCount > 0) || rules?.refilledVersion !== 0;
        const isKnown =
          !truncated && !store.rows.window().truncated && (atSeq === null || !isRewritten);
        for (const signature of this.#written.keys())
          if (!isKnown || !sent.includes(`"${signature}"`)) this.#invalidAtFork.add(signature);
        this.#undo = [];
      },
      compactions: () => this.#compact(),
      'late results': () => this.#late.splice(0).forEach((result) => this.#append(result)),
      'system messages': () => this.#append(this.#said('system')),
      'new settings': () => this.#configure(),
    };
    const [name, change] = dice.pick(
      Object.entries(changes).slice(0, dice.chance(0.1) ? 1 : undefined),
    );
    this.#note(name, seq);
    change();
  }

  /** Changes the text of a message, adds text, or changes only what no model sees. */
  #edit(): void {
    const before = this.#anyMessage();
    if (before === undefined) return;
    const { seq, role, parts, metadata } = before;
    const text = { type: 'text', text: this.#dice.name('Edited') };
    const content = this.#dice.pick<Message>([
      { role, parts: [text] },
      {
        role,
        parts: parts.map((part) => (part['type'] === 'text' ? { ...part, ...text } : part)),
        metadata,
      },
      { role, parts: [...parts, text], metadata },
      { role, parts, metadata: { ...metadata, liked: true } },
      { role, parts: [...parts, { type: 'data-note', data: 1 }], metadata },
    ]);
    this.#trace?.(`edit ${seq} ${JSON.stringify(content)}`);
    this.#undo.push([seq, before]);
    this.#store.edit(seq, content);
  }

  #compact(): void {
    const replacement = [
      ...(this.#dice.chance(0.5) ? [this.#said('system')] : []),
      this.#said('user'),
    ];
    const keepFromSeq = this.#dice.chance(0.8) ? (this.#anyMessage()?.seq ?? 0) : 0;
    this.#trace?.(`compact, keeping from ${keepFromSeq}`);
    this.#store.run(compact(replacement.map(newMessage), { keepFromSeq }));
  }

  #configure(): void {
    const dice = this.#dice;
    const strategy = dice.pick(['last_n', 'last_n', 'skip_parts', 'manual'] as const);
    const skipKinds = dice.pick([
      ['tool', 'reasoning'],
      ['tool', 'function'],
      ['thinking', 'redacted', 'reasoning'],
      ['thinking'],
    ]);
    const cache = dice.pick([
      null,
      { name: '', write: 1, read: 0.8, ttlSeconds: 2, stepTokens: 0 },
    ]);
    const savings = {
      cache,
      resultTokensMax: dice.pick([0, 20, 40]),
      mask: dice.chance(0.7),
      keepTools: [],
    };
    const tokenBudget = dice.pick([150, 250, 400, 10_000]) * (this.#hasSavings ? 2 : 1);
    const settings = {
      tokenBudget,
      model: 'gpt-6',
      policy: policy({
        strategy,
        skipKinds,
        pin: dice.chance(0.8),
        ...(this.#hasSavings && strategy !== 'manual' ? { savings } : {}),
      }),
    };
    this.#trace?.(`settings ${JSON.stringify(settings)}`);
    this.#store.run(put(settings));
  }

  #anyMessage(): ReturnType<Store['log']>[number] | undefined {
    const log = this.#store.log();
    return log.length === 0
      ? undefined
      : this.#dice.pick(this.#dice.chance(0.6) ? log.slice(-6) : log);
  }

  #said(role: string): Message {
    return { role, parts: [{ type: 'text', text: this.#dice.name(role) }] };
  }

  #append(...messages: readonly Message[]): void {
    const { cutCount, lastSeq } = this.#store.rows.head;
    this.#trace?.(`append ${lastSeq + 1} ${JSON.stringify(messages)}`);
    this.#store.append(...messages);
    const { head } = this.#store.rows;
    if (head.cutCount > cutCount) this.#note('cuts', head.window);
    if (head.cutCount > cutCount && head.window.reduced?.some(({ stepsLeft }) => stepsLeft > 0))
      this.#note('cuts of steps');
    if (new Cuts(this.#store.rows, 'c').at(cutCount + 1)?.kind === 'refill') this.#note('refills');
    for (const check of assertFilled(this.#store)) this.#note(check);
  }

  #note(event: string, ...details: readonly unknown[]): void {
    this.#tally[event] = (this.#tally[event] ?? 0) + 1;
    this.#trace?.(`${event} ${JSON.stringify(details)}`);
  }
}
