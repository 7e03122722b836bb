/** A seeded user of the class behind `useChat`: asks, edits, decides, interrupts and reloads. */
import assert from 'node:assert/strict';
import { Chat } from '@ai-sdk/react';
import { DefaultChatTransport, isToolUIPart, stepCountIs, type UIMessage } from 'ai';
import { Dice } from '../../support/oracle/index.ts';
import { HELD, Providers, type Vendor } from './providers.ts';
import type { Call, Route } from './routes.ts';
import { fileOf, HIDDEN, PICTURES, TOOLS } from './tools.ts';

const VENDORS = ['anthropic', 'openai'] as const;
const FILES = [
  ...PICTURES.map((bytes) => ({ mediaType: 'image/png', bytes })),
  { mediaType: 'application/pdf', filename: 'a.pdf', bytes: fileOf('%PDF-', 90) },
  { mediaType: 'image/png', url: 'https://files.example/b.png', bytes: undefined },
].map(({ bytes, ...file }) => ({
  type: 'file' as const,
  url: `data:${file.mediaType};base64,${bytes?.toString('base64')}`,
  ...file,
}));

export class Conversation {
  readonly providers: Providers;
  readonly #dice: Dice;
  readonly #isStored: boolean;
  #route: Route;
  #vendor: Vendor;
  #page: Chat<UIMessage>;
  /** The page's messages when its last request ended. */
  #saved = '[]';

  constructor(seed: number, route: Route) {
    this.#dice = new Dice(seed);
    this.providers = new Providers(this.#dice.between(1, 1e9), Object.keys(TOOLS));
    this.#vendor = this.#dice.pick(VENDORS);
    this.#isStored = this.#dice.chance(0.6);
    this.#route = route;
    this.#page = this.#open([]);
  }

  /** `next`: takes over after half of the turns. `switches`: questions may go to another provider. */
  async play({ next, switches }: { next?: Route; switches?: boolean } = {}): Promise<Providers> {
    const dice = this.#dice;
    const turns = dice.between(2, 5);
    for (let turn = 0; turn < turns; turn++) {
      if (next !== undefined && turn === turns >> 1) {
        this.#route = next;
        await this.#reload();
      }
      if (switches) this.#vendor = dice.pick(VENDORS);
      await this.#turn();
      if (dice.chance(0.4)) await this.#reload();
      for (let round = 0; round < 3 && dice.chance(0.85) && (await this.#decide()); round++) {
        // Otherwise the results travel with the next question.
        if (!this.#hasDecisions() && dice.chance(0.15)) break;
        await this.#end(this.#page.sendMessage());
      }
    }
    return this.providers;
  }

  async #turn(): Promise<void> {
    const [dice, { messages }] = [this.#dice, this.#page];
    const questions = messages.filter(({ role }) => role === 'user');
    const kinds = ['ask', 'ask', 'ask', 'ask', 'edit', 'regenerate'];
    const kind = questions.length === 0 ? 'ask' : dice.pick(kinds);
    const options = { body: { seen: messages.map(({ id }) => id) } };
    const messageId = kind === 'ask' ? '' : dice.pick(questions).id;
    const question = { text: dice.name('Question'), files: FILES.filter(() => dice.chance(0.1)) };
    const interruption = dice.pick(['stop', 'reload', ...Array(14).fill('')]);
    const gate = Promise.withResolvers<void>();
    if (interruption !== '') this.providers.hold = gate.promise;
    let sent =
      kind === 'regenerate'
        ? this.#page.regenerate({ messageId, ...options })
        : this.#page.sendMessage({ ...question, ...(messageId && { messageId }) }, options);
    if (interruption !== '') await this.#showsHeld(sent);
    if (interruption === 'stop') await (this.#route.stop?.() ?? this.#page.stop());
    else if (interruption === 'reload' && this.#route.resume !== undefined) {
      this.#page = this.#open(await this.#route.load([]));
      sent = Promise.all([sent, this.#page.resumeStream()]).then(() => undefined);
      await this.#showsHeld(sent);
    }
    if (interruption !== 'stop') gate.resolve();
    await this.#end(sent);
  }

  async #showsHeld(sent: Promise<void>): Promise<void> {
    const shown = Promise.withResolvers<void>();
    const page = this.#page;
    const check = () => JSON.stringify(page.lastMessage).includes(HELD) && shown.resolve();
    const unsubscribe = page['~registerMessagesCallback'](check);
    await Promise.race([shown.promise, sent]).finally(unsubscribe);
  }

  /** Answers what the last message asks for. Returns whether it asked. */
  async #decide(): Promise<boolean> {
    const [dice, page] = [this.#dice, this.#page];
    // The page would continue the earlier answer: OpenAI's approvals never leave this state.
    if (JSON.stringify(page.messages.slice(0, -1)).includes('approval-responded')) return false;
    let hasAsked = false;
    for (const part of page.lastMessage?.parts.filter(isToolUIPart) ?? []) {
      const call = { tool: 'locate', toolCallId: part.toolCallId };
      if (part.state === 'approval-requested') {
        const reason = dice.chance(0.5) ? { reason: 'I say so.' } : {};
        const approved = dice.chance(0.7);
        await page.addToolApprovalResponse({ id: part.approval.id, approved, ...reason });
      } else if (part.state !== 'input-available') continue;
      else if (dice.chance(0.2))
        await page.addToolOutput({ ...call, state: 'output-error', errorText: 'No signal.' });
      else await page.addToolOutput({ ...call, output: { city: 'Paris', position: HIDDEN } });
      hasAsked = true;
    }
    return hasAsked;
  }

  #hasDecisions(): boolean {
    const calls = this.#page.lastMessage?.parts.filter(isToolUIPart) ?? [];
    return calls.some(({ state }) => state === 'approval-responded');
  }

  async #end(sent: Promise<void>): Promise<void> {
    await sent;
    assert.ifError(this.#page.error);
    await this.#route.settle(this.#page.messages);
    this.#saved = JSON.stringify(this.#page.messages.map(({ role, parts }) => ({ role, parts })));
  }

  async #reload(): Promise<void> {
    const shown = this.#page.messages;
    const contentOf = (list: UIMessage[]) => list.map(({ role, parts }) => ({ role, parts }));
    // A reload would lose results that the page has not sent.
    if (JSON.stringify(contentOf(shown)) !== this.#saved) return;
    const loaded = await this.#route.load(shown);
    const isOpen = ({ parts }: UIMessage) => JSON.stringify(parts).includes('"input-available"');
    for (const [i, message] of shown.entries()) {
      // loadChat shows earlier calls without a result as failed.
      if (isOpen(message) && i < shown.length - 1) continue;
      assert.deepEqual(loaded[i]?.parts, JSON.parse(JSON.stringify(message.parts)));
    }
    assert.equal(loaded.length, shown.length);
    this.#page = this.#open(loaded);
    this.#saved = JSON.stringify(contentOf(loaded));
  }

  #open(messages: UIMessage[]): Chat<UIMessage> {
    const fetch: typeof globalThis.fetch = (_, init) =>
      init?.body
        ? this.#route.post(JSON.parse(String(init.body)), this.#call(), init.signal as AbortSignal)
        : (this.#route.resume ?? assert.fail)();
    return new Chat({ messages, transport: new DefaultChatTransport({ fetch }) });
  }

  #call(): Call {
    const { model, tools } = this.providers.of(this.#vendor);
    return {
      model,
      tools: { ...TOOLS, ...tools },
      instructions: 'Be brief.',
      providerOptions: { openai: { store: this.#isStored } },
      stopWhen: stepCountIs(3),
      onError: ({ error }) => void this.providers.refusals.push(String(error)),
    };
  }
}
