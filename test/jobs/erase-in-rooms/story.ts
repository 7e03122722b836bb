/** The story of one room: its seeded choices, its calls to the node, and its record for a failure's reader. */
import assert from 'node:assert/strict';
import { crc32 } from 'node:zlib';
import { seededRandom } from '../../raft/sim/clock.ts';
import type { Script } from '../../support/model/index.ts';
import { call, type Answer } from '../../support/processes.ts';
import { spell, SPELLINGS, textOf, type Layout, type Spelling } from './layouts.ts';
import { NOBODY, Room, type Entry } from './oracle.ts';

/** The parts of a run that all its rooms share. */
export interface Site {
  readonly url: string;
  readonly seed: number;
  /** The people who are not erased yet. */
  readonly people: string[];
  /** She is never erased, and her first question stays, so no room becomes one person's. */
  readonly resident: string;
  /** Some messages have ids. */
  readonly usesIds: boolean;
  /** The model's answers, by the marker of the question. */
  readonly scripts: Map<string, Script>;
}

/** A message as a program has it, before it is spelt. */
export interface Content {
  readonly layout: Layout;
  readonly marker: string;
  readonly callId: string;
  readonly id: string | undefined;
}

export interface StoredMessage {
  readonly seq: number;
  readonly role: string;
  readonly parts: readonly object[];
  readonly author?: string | null;
}

const GROUPS = 256;
const GROUPS_USED = 4;

/** An erasure rewrites the files of each group that it touches. */
function idInFewGroups(prefix: string): string {
  for (let i = 0; ; i++) {
    const id = `${prefix}-${i}`;
    if (crc32(id) % GROUPS < GROUPS_USED) return id;
  }
}

export function nameOf(person: string): string {
  return person.split('-')[0] || 'nobody';
}

export function messageOf({ layout, marker, callId, id }: Content): object {
  return { ...(id !== undefined && { id }), ...layout.build(textOf(marker), callId) };
}

export class Story {
  readonly site: Site;
  readonly id: string;
  readonly room = new Room();
  readonly violations: string[] = [];
  /** The oracle may no longer know the log, so the story ends. */
  isOver = false;
  /** Moderators and rewinds spare the messages up to here. */
  openingSeq = 0;
  /** Lets the model end a running call, and records the outcome. */
  endCall: ((erased: string) => Promise<void>) | undefined;
  readonly #contents = new Map<Entry, Content>();
  readonly #lines: string[] = [];
  readonly #markerPrefix: string;
  readonly #random: () => number;
  #count = 0;

  constructor(site: Site, number: number) {
    this.site = site;
    this.id = idInFewGroups(`room-${site.seed}-${number}`);
    this.#markerPrefix = `mk${site.seed}r${number}w`;
    // Rooms run concurrently, so each has its own generator.
    this.#random = seededRandom(site.seed * 1000 + number);
  }

  below(count: number): number {
    return Math.floor(this.#random() * count);
  }

  oneIn(count: number): boolean {
    return this.below(count) === 0;
  }

  pick<T>(items: readonly T[]): T {
    return items[this.below(items.length)] ?? assert.fail('nothing to pick');
  }

  person(except = NOBODY): string {
    return this.pick(this.site.people.filter((person) => person !== except));
  }

  /** A person once in `count` times, and otherwise nobody. */
  rarelyPerson(count: number): string {
    return this.oneIn(count) ? this.person() : NOBODY;
  }

  newId(): string {
    return `id${++this.#count}`;
  }

  newMarker(): string {
    return `${this.#markerPrefix}${++this.#count}x`;
  }

  newContent(layout: Layout, callId = this.newId()): Content {
    const id = this.site.usesIds && this.oneIn(2) ? this.newId() : undefined;
    return { layout, marker: this.newMarker(), callId, id };
  }

  contentOf(entry: Entry): Content {
    return this.#contents.get(entry) ?? assert.fail(`message ${entry.seq} has no content`);
  }

  setContent(entry: Entry, content: Content): void {
    this.#contents.set(entry, content);
  }

  /** Another current message has the same words. */
  hasEqual(entry: Entry): boolean {
    const { marker } = this.contentOf(entry);
    return this.room.current.filter((each) => this.contentOf(each).marker === marker).length > 1;
  }

  note(line: string): void {
    this.#lines.push(line);
  }

  violate(kind: string, detail: string): void {
    this.violations.push(`${kind}: ${detail}`);
    this.isOver = true;
  }

  report(): string {
    const lines = this.#lines.map((line) => `    ${line}`);
    return [`seed ${this.site.seed}, ${this.id}`, ...this.violations, ...lines].join('\n  ');
  }

  /** `request`: a method and a path below the room's URL. */
  send(request: string, body?: object | string, by = NOBODY): Promise<Answer> {
    const [method, path = ''] = request.split(' ');
    const headers = by === NOBODY ? {} : { 'fastpaca-user': by };
    return call(this.urlOf(path), method, body, headers);
  }

  urlOf(path: string): string {
    return `${this.site.url}/v1/contexts/${this.id}${path}`;
  }

  /** Fails unless the answer is a 2xx. */
  async ok(request: string, body?: object | string, by = NOBODY): Promise<Answer> {
    const answer = await this.send(request, body, by);
    assert.ok(answer.status < 300, `${request} answered ${answer.status}: ${answer.text}`);
    return answer;
  }

  async messages(query: string): Promise<StoredMessage[]> {
    const { text } = await this.ok(`GET /messages?limit=1000&${query}`);
    return JSON.parse(text).messages;
  }

  spelling(): Spelling {
    return this.pick(SPELLINGS);
  }

  async append(content: Content, author: string): Promise<Entry> {
    const body = spell({ message: messageOf(content) }, this.spelling());
    const { json } = await this.ok('POST /messages', body, author);
    return this.record(Number(json['seq']), content, author);
  }

  /** Tells the oracle of a message that the node has stored. */
  record(seq: number, content: Content, author: string): Entry {
    const { layout, marker } = content;
    const entry = this.room.append({ seq, kind: layout.kind, author, marker });
    this.setContent(entry, content);
    this.note(`${seq}: ${layout.name}, by ${nameOf(author)}`);
    return entry;
  }
}
