/**
 * A program at an application's URL, and the checks of what is stored for it. A failure, a race or
 * an erasure may give a chat further contexts, so all contexts of its user are read.
 */
import assert from 'node:assert/strict';
import { linesOf, readLog, readRecords, type Stored } from './chat-checks.ts';
import type { Chat, Turn } from './chat.ts';
import { Program } from './program.ts';
import { historyOf } from './requests.ts';

interface Context {
  readonly path: string;
  readonly log: readonly Stored[];
}

export class AppProgram extends Program {
  /** Output tokens that the tenant's sum without a context has at least, and at most. */
  readonly #erasedTokens = { least: 0, most: 0 };
  /** Texts of the messages that were erased singly. Their calls stay in the bill. */
  readonly #erasedTexts = new Set<string>();

  /** Returns the context that ends with the turn's answer. It must have the turn's request. */
  async checkHistory(turn: Turn): Promise<string> {
    const { chat } = turn;
    const contexts = await this.#contextsOf(chat);
    const own = contexts.filter(({ log }) => log.at(-1)?.content === turn.accepted?.text);
    const all = contexts.map(({ path, log }) => `${path}\n${linesOf(log)}`).join('\n\n');
    const state = `${chat.name} is\n${linesOf(chat.messages)}\n\nand its user has\n${all}`;
    const [context] = own;
    assert.ok(context && own.length === 1, `${own.length} contexts end with ${turn.id}: ${state}`);
    const { length } = context.log;
    const isEnd = linesOf(context.log) === linesOf(chat.messages.slice(-length));
    assert.ok(isEnd && length > historyOf(turn).length, `wrong conversation: ${state}`);
    this.journal.count('history can be read');
    return context.path;
  }

  /** Erases a message of the chat wherever it is current. */
  async eraseEverywhere(chat: Chat, index: number): Promise<void> {
    const { content } = chat.messages[index] ?? assert.fail();
    await this.awaitCalls([chat]);
    for (const { path, log } of await this.#contextsOf(chat)) {
      for (const { seq } of log.filter((message) => message.content === content)) {
        await this.send(['DELETE', `${path}/messages/${seq}?erase=true`], 200, 202);
      }
    }
    chat.messages = chat.messages.toSpliced(index, 1);
    this.#erasedTexts.add(content);
  }

  /** Audits the chats of one user, and erases that user. */
  async retireUser(user: string, chats: readonly Chat[]): Promise<void> {
    await this.awaitCalls(chats);
    const turns = chats.flatMap((chat) => chat.turns);
    this.#erasedTokens.least += await this.#audit(user, turns);
    await this.erase(`/v1/contexts?metadata.user_id=${user}&purge=true`);
    for (const chat of chats) for (const marker of chat.markers) marker.release(chat, true);
    this.journal.count('user of an application erased');
    await this.#checkErasedCosts(turns);
  }

  async #pathsOf(user: string | null): Promise<string[]> {
    const listing = `/v1/contexts?metadata.user_id=${user}&limit=1000`;
    const { json } = await this.send(['GET', listing], 200);
    return (json['contexts'] as { id: string }[]).map(({ id }) => `/v1/contexts/${id}`);
  }

  async #contextsOf({ user }: Chat): Promise<Context[]> {
    const read = async (path: string) => ({ path, log: await readLog(this, { path }) });
    return Promise.all((await this.#pathsOf(user)).map(read));
  }

  /** An attempt that has failed for its program may still store its request, until the fault has ended. */
  async awaitCalls(chats: readonly Chat[]): Promise<void> {
    const { journal, site } = this;
    const turns = chats.flatMap((chat) => chat.turns);
    const hasFailed = turns.some(({ attempts, accepted }) => attempts > 1 || accepted === null);
    if (hasFailed) await journal.until('earlier attempts to end', () => site.phase.isCalm);
    for (const path of await this.#pathsOf(chats[0]?.user ?? null)) {
      await journal.until(`the calls in ${path} to end`, async () => {
        const { json } = await this.send(['GET', `${path}/drafts`], 200);
        return JSON.stringify(json['drafts']) === '[]';
      });
    }
  }

  /** Each accepted answer is stored in the one context that bills it. Returns the billed tokens. */
  async #audit(user: string, turns: readonly Turn[]): Promise<number> {
    const calls = turns.flatMap((turn) => turn.calls);
    const bills = new Map<number, { status: string | undefined; isStored: boolean }>();
    for (const path of await this.#pathsOf(user)) {
      const everStored = await readLog(this, { path }, '&include=all');
      for (const { output_tokens: tokens, status } of await readRecords(this, { path })) {
        if (tokens === 0) continue;
        const call = calls.find((each) => each.isFinished && each.tokens === tokens);
        assert.ok(call, `bill without a call: ${tokens} in ${path}`);
        assert.ok(!bills.has(tokens), `call billed twice: ${tokens}, also in ${path}`);
        const isStored = everStored.some(({ content }) => content === call.text);
        bills.set(tokens, { status, isStored });
      }
    }
    for (const { id, accepted } of turns) {
      if (accepted === null) continue;
      const bill = bills.get(accepted.tokens);
      const problem = `call ${accepted.tokens} of ${id} has ${JSON.stringify(bill)}`;
      assert.ok(bill?.status === 'completed', `answer without its bill: ${problem}`);
      assert.ok(bill.isStored || this.#erasedTexts.has(accepted.text), `lost answer: ${problem}`);
      this.journal.count('answer in one bill');
    }
    return [...bills.keys()].reduce((sum, tokens) => sum + tokens, 0);
  }

  /** The sum without a context has each erased record, and no call twice. */
  async #checkErasedCosts(turns: readonly Turn[]): Promise<void> {
    const finished = turns.flatMap(({ calls }) => calls).filter(({ isFinished }) => isFinished);
    this.#erasedTokens.most += finished.reduce((sum, { tokens }) => sum + tokens, 0);
    const { least, most } = this.#erasedTokens;
    const { json } = await this.send(['GET', '/v1/costs'], 200);
    const { without_context: sum }: { without_context?: { output_tokens: number } } = json;
    const tokens = sum?.output_tokens ?? 0;
    const problem = `${this.tenant} has ${tokens} tokens, not ${least} to ${most}`;
    assert.ok(tokens >= least && tokens <= most, `wrong purged costs: ${problem}`);
  }
}
