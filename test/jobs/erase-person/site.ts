/** A site with several people: its credentials, its seeded choices, its model, and what it has written. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { bearer, jwt, OPERATOR } from '../../access/setup.ts';
import { seededRandom } from '../../raft/sim/clock.ts';
import { json, say, serveModel, type Script } from '../../support/model/index.ts';
import type { Answer } from '../../support/processes.ts';
import { RetryingClient } from '../../support/retrying.ts';
import { FeedReader } from './feeds.ts';
import { Conversation, NOBODY } from './rules.ts';

export const SUMMARY_MODEL = 'summariser';
export type Headers = Record<string, string>;

export function markersIn(text: string): string[] {
  return [...new Set(text.match(/mk\d+x\d+[a-z]+0/g))];
}

/** Long enough for the gateway to recognise it as an answer. */
export function textOf(marker: string): string {
  return `The parcel with the number ${marker} is on its way to the harbour.`;
}

/** `scripts` answers a call by the marker of its question. A summary repeats every marker that it is shown. */
export async function startModel() {
  const scripts = new Map<string, Script>();
  const { url, close } = await serveModel((seen) => {
    const markers = markersIn(seen.text);
    if (seen.body['model'] === SUMMARY_MODEL) return say(seen, `Parcels: ${markers.join(' ')}`);
    const script = markers.map((marker) => scripts.get(marker)).findLast(Boolean);
    return script ? script(seen) : json(seen, { data: [] });
  });
  after(close);
  return { url, scripts };
}

export class Site {
  /** Begins its markers, ids and application. */
  readonly name: string;
  readonly people: readonly string[];
  /** The person who will be erased. */
  readonly ada: string;
  /** Some of her conversations go to another account, which keeps her id in their messages. */
  readonly mergesAda: boolean;
  readonly conversations: Conversation[] = [];
  /** Chats at the application's URL, where the store chooses the ids. */
  readonly chats: Conversation[] = [];
  /** One for each person. */
  readonly readers: readonly FeedReader[];
  readonly urls: readonly string[];
  readonly scripts: Map<string, Script>;
  /** The writes so far, for the report of a failure. */
  readonly history: string[] = [];
  /** For the history: who has each credential. */
  readonly #signedIn = new Map<string, string>();
  readonly #random: () => number;
  #count = 0;

  constructor(seed: number, urls: readonly string[], scripts: Map<string, Script>) {
    this.name = `mk${seed}x`;
    this.ada = `ada-${seed}-person`;
    this.people = [this.ada, `bob-${seed}-person`, `eve-${seed}-person`];
    this.mergesAda = seed % 2 === 0;
    this.readers = this.people.map((person) => new FeedReader(this, person));
    this.urls = urls;
    this.scripts = scripts;
    this.#random = seededRandom(seed);
  }

  below(count: number): number {
    return Math.floor(this.#random() * count);
  }

  pick<T>(items: readonly T[]): T {
    return items[this.below(items.length)] ?? assert.fail('nothing to pick');
  }

  shuffled<T>(items: readonly T[]): T[] {
    const left = [...items];
    return items.flatMap(() => left.splice(this.below(left.length), 1));
  }

  /** `kind`: lower-case letters that tell a failure's reader where it came from. */
  marker(kind: string): string {
    return `${this.name}${++this.#count}${kind}0`;
  }

  newId(): string {
    return `${this.name}-${++this.#count}`;
  }

  track(creator: string, id = this.newId()): Conversation {
    const conversation = new Conversation(id, creator);
    this.conversations.push(conversation);
    return conversation;
  }

  /** Call it before a person can lose a conversation, so that her reader has seen it in the listing. */
  async readFeeds(): Promise<void> {
    await Promise.all(this.readers.map((reader) => reader.catchUp()));
  }

  /** Before about each third write, somebody reads her feed. That reads all groups. */
  async maybeReadFeed(): Promise<void> {
    if (this.below(3) === 0) await this.pick(this.readers).catchUp();
  }

  async signedIn(person: string): Promise<Headers> {
    const headers: Headers = bearer(await jwt({ sub: person, email: 'person@example.com' }));
    this.#signedIn.set(headers['authorization'] ?? '', `${person} by JWT`);
    return headers;
  }

  /** Names the person by her JWT, or by the backend's header. */
  async as(person: string): Promise<Headers> {
    if (person === NOBODY) return {};
    return this.below(2) === 0 ? this.signedIn(person) : { 'fastpaca-user': person };
  }

  /** `request`: a method and a path below /v1. The caller is the backend, unless `headers` has a JWT. */
  send(request: string, body?: object, headers: Headers = {}): Promise<Answer> {
    const [method, path] = request.split(' ');
    const client = new RetryingClient(this.urls, Math.floor(Math.random() * this.urls.length));
    return client.send(`/v1${path}`, method, body, { ...bearer(OPERATOR), ...headers });
  }

  /** Fails unless the answer is a 2xx. */
  async ok(request: string, body?: object, headers: Headers = {}): Promise<Answer> {
    const answer = await this.send(request, body, headers);
    const isRead = request.startsWith('GET');
    const markers = markersIn(JSON.stringify(body ?? {})).slice(-3);
    const by = headers['fastpaca-user'] ?? this.#signedIn.get(headers['authorization'] ?? '') ?? '';
    if (!isRead) this.history.push(`${request} ${markers.join(' ')} ${by}`);
    assert.ok(answer.status < 300, `${request} answered ${answer.status}: ${answer.text}`);
    return answer;
  }
}
