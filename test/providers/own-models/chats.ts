/**
 * Random conversations as applications write them, and the windows that they would send. Every
 * text has a mark such as `[user:17]`, which tells what a prompt has lost.
 */
import * as fc from 'fast-check';
import type { Dialect } from '../../../src/messages/dialects.ts';
import type { Command, NewMessage, ProjectionElement } from '../../../src/contexts/index.ts';
import { renderFor } from '../../../src/providers/provider-formats.ts';
import { append, compact, MemoryRows, message, put, text } from '../../support/contexts-fixture.ts';
import type { Part } from '../../support/contexts-fixture.ts';
import { pairOf } from '../histories.ts';

export const MARK = /\[[a-z]+:\d+\]/g;
const PNG =
  'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==';
const IMAGE: Part = { type: 'image_url', image_url: { url: `data:image/png;base64,${PNG}` } };

const rarely = fc.integer({ min: 0, max: 4 }).map((n) => n === 4);
const anyStep = fc.record({
  calls: fc.integer({ min: 1, max: 3 }),
  layout: fc.constantFrom('chat', 'plain', 'anthropic', 'responses', 'model'),
  id: fc.constantFrom('call_Qx7', 'toolu_01', 'abcDEF12', 'functions.look_up:', 'x'.repeat(60)),
  thinks: fc.boolean(),
  speaks: fc.boolean(),
  isUnanswered: rarely,
  hasImage: rarely,
  hasNote: rarely,
});
const anyTurn = fc.record({
  hasNote: rarely,
  hasImage: rarely,
  isRepeated: rarely,
  steps: fc.array(anyStep, { maxLength: 2 }),
  thinks: fc.boolean(),
  answers: fc.constantFrom(1, 1, 1, 1, 0, 2),
  summary: fc.oneof(
    { weight: 3, arbitrary: fc.constant(null) },
    {
      weight: 1,
      arbitrary: fc.record({
        role: fc.constantFrom('system', 'user', 'assistant'),
        kept: fc.nat(6),
      }),
    },
  ),
});
const anyChat = fc.record({
  budget: fc.constantFrom(150, 250, 400),
  prompts: fc.constantFrom(0, 0, 1, 2),
  greets: rarely,
  hasTools: fc.boolean(),
  hasImages: fc.boolean(),
  turns: fc.array(anyTurn, { minLength: 2, maxLength: 8, size: 'max' }),
});
type ValueOf<T> = T extends fc.Arbitrary<infer Value> ? Value : never;
type Window = readonly ProjectionElement[];

class Player {
  /** One for each call of the model. */
  readonly windows: Window[] = [];
  readonly #rows = new MemoryRows();
  readonly #chat: ValueOf<typeof anyChat>;
  #marks = 0;

  constructor(chat: ValueOf<typeof anyChat>) {
    this.#chat = chat;
  }

  play(): void {
    const { budget, prompts, greets, turns } = this.#chat;
    this.#run(put({ tokenBudget: budget }));
    for (const prompt of this.#prompts(prompts)) this.#run(append([prompt]));
    if (greets) this.#add('assistant', this.#text('answer'));
    for (const turn of turns) this.#turn(turn);
  }

  #turn(turn: ValueOf<typeof anyTurn>): void {
    if (turn.hasNote) this.#add('system', this.#text('note'));
    this.#add('user', this.#text('user'), ...this.#image(turn));
    if (turn.isRepeated) this.#add('user', this.#text('user'));
    if (turn.summary !== null) {
      const { role, kept } = turn.summary;
      const summary = message(role, [this.#text('summary')]);
      const keepFromSeq = Math.max(1, this.#rows.head.lastSeq - kept);
      this.#run(compact([...this.#prompts(this.#chat.prompts), summary], { keepFromSeq }));
    }
    this.windows.push(this.#rows.window().elements);
    for (const step of this.#chat.hasTools ? turn.steps : []) this.#step(step);
    for (let i = 0; i < turn.answers; i++)
      this.#add('assistant', ...this.#thought(turn), this.#text('answer'));
  }

  #step(step: ValueOf<typeof anyStep>): void {
    const pairs = Array.from({ length: step.calls }, (_, i) =>
      pairOf(step.layout, `${step.id}${i}`, this.#mark('input'), this.#mark('result')),
    );
    const said = step.speaks ? [this.#text('aside')] : [];
    this.#add('assistant', ...this.#thought(step), ...said, ...pairs.map(({ call }) => call));
    for (const { result } of pairs.slice(step.isUnanswered ? 1 : 0)) {
      const { content } = result;
      const shown = Array.isArray(content) ? { content: [...content, ...this.#image(step)] } : {};
      this.#add(step.layout === 'anthropic' ? 'user' : 'tool', { ...result, ...shown });
    }
    if (step.hasNote) this.#add('system', this.#text('note'));
    this.windows.push(this.#rows.window().elements);
  }

  #prompts(count: number): NewMessage[] {
    return Array.from({ length: count }, () => message('system', [this.#text('system')]));
  }

  #image({ hasImage }: { hasImage: boolean }): Part[] {
    return hasImage && this.#chat.hasImages ? [IMAGE] : [];
  }

  #thought({ thinks }: { thinks: boolean }): Part[] {
    return thinks ? [{ type: 'reasoning', text: this.#mark('thought') }] : [];
  }

  #text(kind: string): Part {
    return text(this.#mark(kind));
  }

  #mark(kind: string): string {
    return `[${kind}:${++this.#marks}]`;
  }

  #add(role: string, ...parts: Part[]): void {
    this.#run(append([message(role, parts)]));
  }

  #run(command: Command): void {
    const { reply } = this.#rows.run(command);
    if (!reply.ok) throw new Error(`${command.type}: ${reply.code}`);
  }
}

/** `count` windows, of which one conversation gives at most `each`: its last ones. */
export async function sampleWindows(count: number, seed: number, each = count): Promise<Window[]> {
  const windows: Window[] = [];
  for (const chat of await fc.sample(anyChat, { numRuns: count, seed })) {
    if (windows.length >= count) break;
    const player = new Player(chat);
    player.play();
    windows.push(...player.windows.slice(-each));
  }
  return windows.slice(0, count);
}

export function marksOf(window: Window): string[] {
  return window.flatMap(({ row }) => Buffer.from(row.bytes).toString().match(MARK) ?? []);
}

/** The `messages` of a request for Chat Completions. */
export function messagesOf(window: Window, dialect: Dialect): unknown[] {
  const { messages } = renderFor('openai', window, undefined, dialect);
  return messages.map((json) => JSON.parse(json));
}
