/** A reader of one conversation's server-sent events, which reconnects as an EventSource does. */
import assert from 'node:assert/strict';
import { SseClient, type StreamFrame } from '../support/stream-client.ts';
import { PASSING_STATUSES, type Client } from './client.ts';
import { hasVersion, lineOf, logOf, type Conversation, type State } from './model.ts';

export class Follower {
  /** It keeps its cursor while it is offline. */
  mode: 'online' | 'offline' | 'stopped' = 'online';
  readonly #client: Client;
  readonly #chat: Conversation;
  #held = { messages: new Map<number, string>(), version: 0, lastEventId: '' };

  constructor(client: Client, chat: Conversation) {
    [this.#client, this.#chat] = [client, chat];
  }

  async run(): Promise<void> {
    for (; this.mode !== 'stopped'; await this.#client.journal.sleep(200)) {
      if (this.mode === 'online') await this.#connect();
    }
  }

  caughtUp(): Promise<void> {
    const { name, state } = this.#chat;
    const what = `the stream of ${name} to reach ${logOf(state)}`;
    return this.#client.journal.until(what, () => this.#holds(state));
  }

  async #connect(): Promise<void> {
    const { site, dice, tenant } = this.#client;
    const [node, since, { lastEventId }] = [dice.pick(site.nodes), performance.now(), this.#held];
    const what = `the stream of ${this.#chat.name} at ${node.name} from '${lastEventId}'`;
    const headers = { 'fastpaca-tenant': tenant, 'last-event-id': lastEventId };
    const url = `${node.url}${this.#chat.path}/stream?cursor=0`;
    const stream = await SseClient.open(url, headers).catch(() => null);
    if (stream !== null) await this.#read(stream, what, since).finally(() => stream.close());
  }

  async #read(stream: SseClient, what: string, since: number): Promise<void> {
    const [{ journal, dice }, { lastEventId }] = [this.#client, this.#held];
    const isExpected = [200, 204, 404, ...PASSING_STATUSES].includes(stream.status);
    assert.ok(isExpected, `${what}: ${stream.status}`);
    if (stream.status === 200 && lastEventId !== '') journal.count('stream resumed');
    // Frames count only with the next id: without it, they come again after a reconnect.
    const frames: StreamFrame[] = [];
    for (const end = since + dice.between(1000, 8000); performance.now() < end;) {
      await journal.sleep(50);
      if (this.mode !== 'online' || (stream.isOver && stream.events.length === 0)) return;
      for (const { id, data } of stream.events.splice(0)) {
        journal.note(`${what}: id ${id} ${data.slice(0, 200)}`);
        this.#client.search(what, data, since);
        const frame = JSON.parse(data) as StreamFrame;
        if (frame.type === 'reset') journal.count('stream reset');
        if (frame.type === 'reset' || frame.type === 'purged') {
          const wasPurged = this.#chat.states.some(({ status }) => status === 'purged');
          assert.ok(wasPurged, `${what} got ${frame.type} without a purge`);
          return void (this.#held = { messages: new Map(), version: 0, lastEventId: '' });
        }
        frames.push(frame);
        if (id !== null) for (const each of frames.splice(0)) this.#apply(each, id);
      }
    }
  }

  #apply({ type, version, seq = 0, to_seq: toSeq = 0, message }: StreamFrame, id: string): void {
    const [{ name, states }, { messages, version: before }] = [this.#chat, this.#held];
    const isInOrder = type === 'context' ? version >= before : version > before;
    assert.ok(isInOrder, `stream out of order: ${name} has ${type} v${version} after v${before}`);
    this.#held = { messages, version, lastEventId: id };
    if (message !== undefined) messages.set(seq, lineOf(message));
    if (type === 'message_removed') messages.delete(seq);
    if (type === 'rewound')
      for (const key of messages.keys()) if (key > toSeq) messages.delete(key);
    if (type !== 'context') return;
    const problem = `${name} never was v${version} ${[...messages.values()].join(' ')}`;
    if (!states.some((state) => this.#holds(state))) assert.fail(`stream differs: ${problem}`);
    this.#client.journal.count('stream equals log');
  }

  /** A replay shows a message without content if it was erased later. */
  #holds(state: State): boolean {
    const [{ states }, { messages, version }] = [this.#chat, this.#held];
    if (!hasVersion(state, version) || state.messages.length !== messages.size) return false;
    const later = states.slice(states.indexOf(state));
    return state.messages.every(({ seq, marker }) => {
      if (messages.get(seq) !== `${seq}:`) return messages.get(seq) === `${seq}:${marker.text}`;
      return later.some(({ stored }) => !stored.some((entry) => entry.marker === marker));
    });
  }
}
