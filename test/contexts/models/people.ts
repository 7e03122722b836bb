/** A context that several people write in, in memory. */
import assert from 'node:assert/strict';
import { minus, seqsOf } from '../../../src/base/seq-ranges.ts';
import {
  alternativesOf,
  authoredPage,
  copyCommand,
  decodeTerm,
  hasRule,
} from '../../../src/contexts/index.ts';
import { ownershipOf, personHash, personTerm, shareOf } from '../../../src/contexts/index.ts';
import type { AuthoredCursor, Command, NewMessage } from '../../../src/contexts/index.ts';
import * as made from '../../support/contexts-fixture.ts';
import { assistant, codeOf, MemoryRows, user } from '../../support/contexts-fixture.ts';

export const START = 1_700_000_000_000;
export const json = (value: object) => new TextEncoder().encode(JSON.stringify(value));

/** Context `c` and its forks. Each write takes a millisecond, and '' is a request that names nobody. */
export class Store extends MemoryRows {
  now = START;

  send(person: string, command: Command, beganAt = this.now): string {
    return codeOf(this.run({ ...command, origin: { person, beganAt } }, ++this.now).reply);
  }

  put(person: string, metadata: object = {}): this {
    assert.equal(this.send(person, made.put({ metadataText: json(metadata) })), 'ok');
    return this;
  }

  say(person: string, ...messages: NewMessage[]): this {
    const append = made.append(by(person, messages.length === 0 ? [user()] : messages));
    assert.equal(this.send(person, { ...append, create: {} }), 'ok');
    return this;
  }

  fork(person: string, metadata: object | null): this {
    const source = { rows: this, id: 'c', header: this.head, config: this.configOf('c') };
    const query = { to: 'f', atSeq: null, version: null, fromSeq: 1, hasOwnership: true };
    const carriesAskers = hasRule(this.format, 'carriedAskers');
    const command = copyCommand(source, {
      ...query,
      carriesAskers,
      contributor: hasRule(this.format, 'contributions') ? person : '',
      metadata: metadata && json(metadata),
    });
    assert.equal('ok' in command ? command.code : this.send(person, command), 'ok');
    return this;
  }

  configOf(context: string) {
    return this.config(context) ?? assert.fail(`there is no context ${context}`);
  }

  /** Also checks that the index has exactly those with a share. */
  shares(context = 'c'): string {
    const config = this.config(context) ?? null;
    const shares = ['ada', 'bob', 'cy'].map((person) => {
      const share = shareOf(this, { context, config }, person);
      assert.equal(this.isIndexed(person, context), share !== 'none', person);
      return share;
    });
    return shares.join(' ');
  }

  isIndexed(person: string, context = 'c'): boolean {
    return alternativesOf(personTerm(person)).some(
      (term) => decodeTerm(this.get('metadata', term, ''))?.contexts?.includes(context) === true,
    );
  }

  seqsOf(person: string, context = 'c'): number[] {
    const lastSeq = this.header(context)?.lastSeq ?? 0;
    const source = { rows: this, context, lastSeq, ownership: ownershipOf(this.configOf(context)) };
    const found: number[] = [];
    let from: AuthoredCursor | null = null;
    do {
      const page = authoredPage(source, { person, from });
      found.push(...seqsOf(minus(page.seqs, page.unsure)));
      from = page.next;
    } while (from !== null);
    return found;
  }

  eraseAuthor(
    person: string,
    read = { seqs: this.seqsOf(person), readVersion: this.head.version },
  ) {
    const command = { type: 'erase_author', context: 'c', person, isLast: true, ...read } as const;
    return this.run(command, ++this.now).reply;
  }

  fence(person: string, isFinal: boolean): void {
    this.run({ type: 'fence', context: '', hashes: [personHash('', person)], isFinal }, ++this.now);
  }
}

export function by(author: string, messages: readonly NewMessage[]): NewMessage[] {
  return messages.map((message) => (author === '' ? message : { ...message, author }));
}

export function edit(person: string, seq: number): Command {
  const [message = null] = by(person, [made.message('user', [made.text(`of ${person}`)])]);
  const fields = { idText: new Uint8Array(), ifVersion: -1, model: '', erase: false };
  return { type: 'edit', context: 'c', seq, message, ...fields };
}

export function openDraft(draft: string): Command {
  const limits = { ttlSeconds: 60, bytesMax: 1000, openMax: 8 };
  return { type: 'draft_open', context: 'c', draft, metadataText: json({}), ...limits };
}

/** Of an earlier release, whose writes had no origin. */
export function older(metadata: object): Store {
  const store = new Store();
  store.run(made.put({ metadataText: json(metadata) }));
  store.run(made.append([user(), assistant()]));
  return store;
}

export const fresh = () => new Store();
export const named = (user_id: unknown) => fresh().put('', { user_id });
export const room = () => fresh().put('').say('ada').say('bob');
export const repeat = (store: Store, person: string, lastSeq = store.head.lastSeq) => {
  store.send(person, { type: 'repeat_history', context: 'c', lastSeq });
  return store;
};
export const anonymous = () => fresh().say('', user(), assistant());
export const DONE = { ok: true, type: 'erase_author', isDone: true };
