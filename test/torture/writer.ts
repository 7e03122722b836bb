/** A user, and each write to that user's conversations with its effect on the model. */
import assert from 'node:assert/strict';
import { checkContext, checkFile, checkRead } from './checks.ts';
import { Client, type Request } from './client.ts';
import type { FeedReader } from './feed-reader.ts';
import { Follower } from './follower.ts';
import type { Marker } from './markers.ts';
import { Conversation, EMPTY, hasVersion, showsLog } from './model.ts';
import type { Entry, KeyedWrite, State } from './model.ts';

/** A short window, so that most messages are only in the archive. */
const SHORT = { policy: { strategy: 'last_n', config: { limit: 4, pin: false } } };
/** The window takes eight messages, and the summary more than a hundred markers. */
const SUMMARISED = {
  token_budget: 8000,
  policy: { strategy: 'summary', config: { summary_tokens: 3000 } },
};
const RECALL_TOKENS = 1000;

const mayHaveReplacement = ({ state }: Conversation) => state.stored.some(({ seq }) => seq === 0);

export class Writer extends Client {
  user = '';
  /** The reader of the tenant's feed. */
  feed: FeedReader | undefined;
  readonly followers = new Map<Conversation, Follower>();

  marker({ state }: Conversation, hasFile = false): Marker {
    const marker = this.site.markers.create(this.tenant, hasFile);
    return Object.assign(marker, { isHeavy: state.hasSummaries });
  }

  /** Both tenants count alike, so they use the same ids. */
  async create(hasSummaries: boolean): Promise<Conversation> {
    const [id, metadata] = [this.dice.name(this.user), { user_id: this.user }];
    const settings = this.#withRecall(hasSummaries ? SUMMARISED : SHORT);
    await this.send(['PUT', `/v1/contexts/${id}`, { ...settings, metadata }], 200, 201);
    return this.#follow(new Conversation(this.tenant, id, { hasSummaries }));
  }

  /** Sets the policy `summary` on a conversation that exists. */
  async beginSummaries(chat: Conversation): Promise<void> {
    await this.settle();
    chat.propose({ hasSummaries: true });
    await this.send(['PUT', chat.path, this.#withRecall(SUMMARISED)], 200);
    chat.acknowledge();
  }

  async append(chat: Conversation, files: readonly boolean[], route = 'messages'): Promise<void> {
    const markers = files.map((hasFile) => this.marker(chat, hasFile));
    const base = { ...chat.state, version: Math.max(chat.state.version, chat.state.skipTo) };
    await this.#keyed(chat, ['POST', `${chat.path}/${route}`], markers, base);
  }

  async rewind(chat: Conversation, toSeq: number, erases: boolean): Promise<void> {
    const stored = erases ? this.#erase(chat, ({ seq }) => seq > toSeq) : chat.state.stored;
    const messages = chat.state.messages.filter(({ seq }) => seq <= toSeq);
    const base = { ...chat.state, version: chat.state.version + 1, messages, stored };
    const mayWithdraw = erases && mayHaveReplacement(chat);
    const path = `${chat.path}/rewind?erase=${erases}`;
    await this.#keyed(chat, ['POST', path, { to_seq: toSeq }], [this.marker(chat)], {
      ...base,
      mayWithdraw,
    });
    await this.#learnVersion(chat);
  }

  async edit(chat: Conversation, seq: number): Promise<void> {
    const entry = { seq, marker: this.marker(chat, this.dice.chance(0.2)) };
    const { message } = entry.marker;
    const messages = chat.state.messages.map((old) => (old.seq === seq ? entry : old));
    const stored = [...chat.state.stored, entry];
    const path = `${chat.path}/messages/${seq}`;
    const requestAt = (version: number): Request => ['PUT', path, { message, if_version: version }];
    await this.#writeIf(chat, requestAt, {
      messages,
      stored,
      mayWithdraw: mayHaveReplacement(chat),
    });
    await this.#learnVersion(chat);
  }

  async compact(chat: Conversation): Promise<void> {
    const marker = this.marker(chat);
    const body = { replacement: [marker.message], if_version: chat.state.version };
    const stored = [...chat.state.stored, { seq: 0, marker }];
    await this.#write(chat, ['POST', `${chat.path}/compact`, body], { stored });
  }

  async draft(chat: Conversation): Promise<void> {
    const [marker, path, doubts] = [this.marker(chat), `${chat.path}/drafts`, this.doubts];
    chat.propose({ stored: [...chat.state.stored, { seq: 0, marker }] });
    await this.send(['POST', path, { id: marker.id, ttl_seconds: 3600 }], 201);
    for (const offset of [0, 1, 2]) {
      const body = { offset, chunks: [marker.text] };
      const { json } = await this.send(['POST', `${path}/${marker.id}`, body], 200);
      assert.equal(json['offset'], offset + 1, `a draft of ${chat.name} lost or repeated a chunk`);
    }
    // After an erasure, late attempts would open the draft and fill it again.
    if (this.doubts > doubts) marker.excused.add(chat);
    await this.append(chat, [false], `drafts/${marker.id}/finish`);
  }

  async fork({ path, state }: Conversation): Promise<Conversation> {
    const id = this.dice.name(this.user);
    const { json } = await this.send(['POST', `${path}/fork`, { id }], 201);
    await this.settle();
    const messages = state.messages.map(({ marker }, i) => ({ seq: i + 1, marker }));
    // The copy may have a summary, which takes a version.
    const stored = [...messages, ...state.stored.filter(({ seq }) => seq === 0)];
    const [version, lastSeq] = [Number(json['version']), messages.length];
    const first = { version, lastSeq, messages, stored, hasSummaries: state.hasSummaries };
    return this.#follow(new Conversation(this.tenant, id, first));
  }

  async deleteAndUndelete(chat: Conversation): Promise<void> {
    await this.#writeAlone(chat, ['DELETE', chat.path], { status: 'tombstoned' });
    await checkContext(this, chat);
    await this.#writeAlone(chat, ['POST', `${chat.path}/undelete`], { status: 'active' });
  }

  async eraseMessage(chat: Conversation, seq: number): Promise<void> {
    const stored = this.#erase(chat, (entry) => entry.seq === seq);
    const messages = chat.state.messages.filter((entry) => entry.seq !== seq);
    const path = `${chat.path}/messages/${seq}?erase=true&if_version=`;
    const change = { messages, stored, mayWithdraw: mayHaveReplacement(chat) };
    await this.#writeIf(chat, (version) => ['DELETE', path + version], change);
    await this.#learnVersion(chat);
  }

  async keepId(chat: Conversation): Promise<void> {
    const change = { messages: [], keyed: [], stored: this.#erase(chat, () => true) };
    await this.#writeAlone(chat, ['DELETE', `${chat.path}?purge=true&keep_id=true`], change);
  }

  /** Purges one conversation by its id, or all of the user by their metadata. */
  async purge(one: Conversation | null): Promise<void> {
    const chats = one ? [one] : [...this.followers.keys()];
    const path = `${one ? `${one.path}?` : `/v1/contexts?metadata.user_id=${this.user}&`}purge=true`;
    await this.settle();
    for (const chat of chats) chat.propose({ ...EMPTY, status: 'purged' });
    await this.journal.until(`DELETE ${path} of ${this.tenant} to be complete`, async () => {
      const { status } = await this.send(['DELETE', path], 202, 204);
      if (one || status === 204) for (const chat of chats) chat.acknowledge();
      // A filter asks all groups each time.
      if (status === 202) await this.journal.sleep(one ? 100 : 500);
      return status === 204;
    });
    for (const chat of chats) for (const marker of chat.markers) marker.release(chat, true);
    for (const chat of chats) await checkContext(this, chat);
    await this.settle();
    this.journal.count(one ? 'purge' : 'erase a user');
  }

  forgetPurged(): void {
    for (const [chat, follower] of this.followers) {
      if (chat.state.status === 'purged' && this.followers.delete(chat)) follower.mode = 'stopped';
    }
  }

  /** Sends an earlier write again. It must get its first answer, and change nothing. */
  async retry(chat: Conversation, { request, version }: KeyedWrite): Promise<void> {
    const { json } = await this.send(request, 200, 201);
    assert.equal(json['version'], version, `a retry in ${chat.name} was applied again`);
    this.journal.count('late retry');
  }

  /** Sends an edit that must be refused, with a file that the conversation does not have. */
  async refusedEdit(chat: Conversation, erased?: Marker): Promise<void> {
    const marker = erased ?? this.marker(chat, true);
    // The Raft log may have the text of a refused write, unless it was erased.
    if (erased === undefined) marker.excused.add(chat);
    chat.markers.add(marker);
    const body = { message: marker.message, if_version: chat.state.version + 1000 };
    await this.send(['PUT', `${chat.path}/messages/${chat.state.lastSeq}`, body], 404, 409);
    await checkFile(this, chat, marker);
  }

  /** Half of the conversations recall. */
  #withRecall(settings: typeof SHORT | typeof SUMMARISED): object {
    if (this.dice.chance(0.5)) return settings;
    const config = { ...settings.policy.config, recall_tokens: RECALL_TOKENS };
    return { ...settings, policy: { ...settings.policy, config } };
  }

  #follow(chat: Conversation): Conversation {
    const follower = new Follower(this, chat);
    this.followers.set(chat, follower);
    void this.journal.watch(follower.run());
    return chat;
  }

  /** Notes the entries as being erased, and returns the others. */
  #erase(chat: Conversation, isErased: (entry: Entry) => boolean): Entry[] {
    chat.erasing.push(...chat.state.stored.filter(isErased));
    return chat.state.stored.filter((entry) => !isErased(entry));
  }

  /** Makes the version exact again after an erasure. */
  async #learnVersion(chat: Conversation): Promise<void> {
    if (!chat.state.mayWithdraw) return;
    const version = Number((await checkRead(this, chat, 'context'))['version']);
    chat.propose({ version });
    chat.acknowledge();
  }

  /** Appends the markers to `base`, with an idempotency key. */
  async #keyed(chat: Conversation, [method, path, rest]: Request, markers: Marker[], base: State) {
    const body = { ...rest, messages: markers.map(({ message }) => message) };
    const request: Request = [method, path, body, `key-${markers[0]?.id}`];
    const added = markers.map((marker, i) => ({ seq: base.lastSeq + 1 + i, marker }));
    const [version, lastSeq] = [base.version + added.length, base.lastSeq + added.length];
    const [messages, stored] = [base.messages.concat(added), base.stored.concat(added)];
    const keyed = [...base.keyed, { request, markers, version }];
    await this.#write(chat, request, {
      version,
      lastSeq,
      messages,
      stored,
      keyed,
      mayWithdraw: base.mayWithdraw,
    });
  }

  async #write(chat: Conversation, request: Request, change: Partial<State>): Promise<void> {
    const [doubts, [method, path, , key]] = [this.doubts, request];
    chat.propose({ version: chat.state.version + 1, ...change });
    const [{ status, json, text }, { version }] = [await this.send(request), chat.state];
    const isRepeated = this.doubts > doubts;
    // Without a key, the repetition of an applied write meets the version that it made.
    const isApplied = status < 300 || (isRepeated && !key && json['error'] === 'conflict');
    const made = Number(json['version'] ?? json['found'] ?? version);
    const isRight = isApplied && hasVersion(chat.state, made);
    const problem = `${method} ${path} of ${this.tenant} should make v${version}`;
    assert.ok(isRight, `write lost or repeated: ${problem}, and is answered ${status} ${text}`);
    chat.acknowledge(made);
  }

  /** For a write with `if_version`. After a late summary, it is sent again with the new version. */
  async #writeIf(chat: Conversation, at: (version: number) => Request, change: Partial<State>) {
    let { version } = chat.state;
    if (!chat.state.hasSummaries) return this.#write(chat, at(version), change);
    chat.propose({ version: version + 1, ...change });
    for (;;) {
      const { status, json } = await this.send(at(version), 200, 202, 409);
      if (status !== 409) return chat.acknowledge(version + 1);
      assert.equal(json['error'], 'conflict');
      // The log tells whether a summary has raised the version, or an earlier attempt.
      const log = await checkRead(this, chat, 'log');
      if (showsLog(log, chat.state)) return chat.acknowledge(version + 1);
      version = Number(log['version']);
    }
  }

  /** For a write that has neither a key nor `if_version`. */
  async #writeAlone(chat: Conversation, request: Request, change: Partial<State>): Promise<void> {
    await this.settle();
    await this.#write(chat, request, change);
    await this.settle();
  }
}
