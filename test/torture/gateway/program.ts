/** A chat program with a tenant of its own, and each of its actions with the effect on its chat. */
import assert from 'node:assert/strict';
import { Client } from '../client.ts';
import type { Marker } from '../markers.ts';
import { Caller } from './caller.ts';
import { acceptAnswer, auditChat, checkChat, readLog, type Stored } from './chat-checks.ts';
import type { Chat, Message, Turn } from './chat.ts';

export class Program extends Client {
  /** Chats with an erasure that the cluster has not confirmed yet. */
  readonly #erasing = new Set<Chat>();
  /** Calls whose records a purge has moved out of their contexts. */
  readonly #purgedTurns: Turn[] = [];
  /** Output tokens that these records had at least. */
  #purgedTokens = 0;

  get isErasing(): boolean {
    return this.#erasing.size > 0;
  }

  /** Waits between two steps, at times so long that the chat becomes cold. */
  pause(): Promise<void> {
    const { journal, dice } = this;
    return journal.sleep(dice.chance(0.1) ? dice.between(2000, 4000) : dice.between(0, 300));
  }

  question(chat: Chat): Message {
    const marker = this.site.markers.create(this.tenant, false);
    chat.hold(marker);
    return { role: 'user', content: marker.text, marker };
  }

  newTurn(chat: Chat, messages: readonly Message[]): Turn {
    const turn = this.site.assistant.newTurn(chat, messages);
    turn.isStream = this.dice.chance(0.5);
    turn.key = this.dice.chance(0.5) ? `key-${turn.id}` : null;
    return turn;
  }

  /** Returns whether the turn has got its answer, which then ends the chat. */
  async complete(turn: Turn, answering = new Caller(this, turn).answer()): Promise<boolean> {
    const { chat } = turn;
    const reply = await answering;
    if (reply === null) return false;
    const { marker } = acceptAnswer(turn, reply.text);
    const { text: content, ...id } = reply;
    chat.messages = [...turn.messages, { role: 'assistant', content, marker, ...id }];
    this.journal.count(chat.api);
    this.journal.count(chat.history);
    this.journal.count(turn.isStream ? 'streamed answer' : 'whole answer');
    this.journal.count(turn.key === null ? 'turn without a key' : 'turn with a key');
    return true;
  }

  async eraseMessage(chat: Chat, log: readonly Stored[], index: number): Promise<void> {
    const { marker } = chat.messages[index] ?? assert.fail();
    await this.send(['DELETE', `${chat.path}/messages/${log[index]?.seq}?erase=true`], 200, 202);
    chat.messages = chat.messages.toSpliced(index, 1);
    this.#noteErased(chat, [marker]);
  }

  /** Erases all after the first `kept` messages. `open`: a turn whose answer is not complete. */
  async rewind(chat: Chat, log: readonly Stored[], kept: number, open?: Turn): Promise<void> {
    const body = { to_seq: log[kept - 1]?.seq ?? 0 };
    const key = this.dice.name('rewind');
    await this.send(['POST', `${chat.path}/rewind?erase=true`, body, key], 200, 201, 202);
    const erased = [...(open?.messages ?? chat.messages).slice(kept), ...(open?.calls ?? [])];
    const markers = erased.map(({ marker }) => marker);
    chat.messages = chat.messages.slice(0, kept);
    this.#noteErased(chat, markers);
  }

  /** `tokens`: of the chat's records, from an audit. */
  async purge(chat: Chat, { keepsId, tokens }: { keepsId: boolean; tokens: number }) {
    chat.isPurged = !keepsId;
    const path = `${chat.path}?purge=true${keepsId ? '&keep_id=true' : ''}`;
    await this.send(['DELETE', path], 200, 202, 204);
    chat.messages = [];
    this.#purgedTurns.push(...chat.turns.splice(0));
    this.#purgedTokens += tokens;
    this.#noteErased(chat, chat.markers);
  }

  /** Audits a chat, and purges it. */
  async retire(chat: Chat): Promise<void> {
    await this.purge(chat, { keepsId: false, tokens: await auditChat(this, chat) });
  }

  /** Asks once for each erasure. From its confirmation on, its markers may be found nowhere. */
  async confirmErasures(): Promise<void> {
    for (const chat of this.#erasing) {
      if (!(await this.#isErased(chat))) continue;
      for (const marker of chat.erasing) marker.release(chat, chat.isPurged);
      chat.erasing.clear();
      this.#erasing.delete(chat);
    }
  }

  /** The sum without a context has each purged record, and no call twice. */
  async checkPurgedCosts(): Promise<void> {
    const { json } = await this.send(['GET', '/v1/costs'], 200);
    const { without_context: sum }: { without_context?: { output_tokens: number } } = json;
    const finished = this.#purgedTurns.flatMap(({ calls }) => calls).filter((it) => it.isFinished);
    const most = finished.reduce((total, { tokens }) => total + tokens, 0);
    const tokens = sum?.output_tokens ?? 0;
    const problem = `${this.tenant} has ${tokens} tokens, not ${this.#purgedTokens} to ${most}`;
    assert.ok(tokens >= this.#purgedTokens && tokens <= most, `wrong purged costs: ${problem}`);
    if (tokens > 0) this.journal.count('purged calls stay in the costs');
  }

  /** Sends a finished turn again with its key. It must not reach the model, or store anything. */
  async resend(turn: Turn): Promise<void> {
    const calls = turn.calls.length;
    const caller = new Caller(this, turn);
    const name = `${turn.id} of ${turn.chat.name}`;
    await this.journal.until(`a final answer to the late retry of ${name}`, async () => {
      const reply = await caller.call(1);
      assert.ok(turn.calls.length === calls, `a late retry has called the model: ${name}`);
      if (reply !== null) assert.equal(reply.text, turn.accepted?.text, `wrong replay of ${name}`);
      return reply !== null || caller.refusal?.status === 409;
    });
    await checkChat(this, turn.chat);
  }

  /** An erasure of an older message leaves the open turn's question, and perhaps its first words. */
  async eraseRemains(turn: Turn): Promise<void> {
    const { chat } = turn;
    const log = await readLog(this, chat);
    const isLate = log.some(({ content }) => turn.calls.some(({ text }) => text === content));
    assert.ok(!isLate, `late answer: ${turn.id} of ${chat.name} is stored after an erasure`);
    const kept = chat.messages.length;
    const question = turn.messages.at(-1) ?? assert.fail();
    chat.messages = [...chat.messages, question];
    await this.rewind(chat, log, kept);
  }

  #noteErased(chat: Chat, markers: Iterable<Marker>): void {
    for (const marker of markers) chat.erasing.add(marker);
    this.#erasing.add(chat);
  }

  async #isErased(chat: Chat): Promise<boolean> {
    if (chat.isPurged) {
      const { status } = await this.send(['DELETE', `${chat.path}?purge=true`], 202, 204);
      return status === 204;
    }
    const { json } = await this.send(['GET', chat.path], 200);
    return !json['erasing'];
  }
}
