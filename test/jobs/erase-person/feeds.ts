/** A reader of one person's feed, who keeps a copy of her listing as the manual says. */
import assert from 'node:assert/strict';
import type { Site } from './site.ts';

interface Entry {
  readonly id: string;
  readonly version: number;
  readonly status: string;
  readonly left?: boolean;
}

export class FeedReader {
  readonly #site: Site;
  readonly #person: string;
  /** Versions by id. */
  readonly #copy = new Map<string, number>();
  readonly #everListed = new Set<string>();
  readonly #everReported = new Set<string>();
  #cursor = '0';

  constructor(site: Site, person: string) {
    this.#site = site;
    this.#person = person;
  }

  /** Also lists, if the feed has a new id. */
  async catchUp(): Promise<void> {
    const reportedBefore = this.#everReported.size;
    for (let hasMore = true; hasMore;) {
      const query = `user=${this.#person}&limit=1000&cursor=${this.#cursor}`;
      const page = JSON.parse((await this.#site.ok(`GET /changes?${query}`)).text);
      assert.ok(!page.reset);
      for (const { id, version, status, left } of page.changes as Entry[]) {
        this.#everReported.add(id);
        if (left || status !== 'active') this.#copy.delete(id);
        else this.#copy.set(id, version);
      }
      this.#cursor = page.cursor;
      hasMore = page.has_more;
    }
    if (this.#everReported.size > reportedBefore) await this.#list();
  }

  async #list(): Promise<Entry[]> {
    const { text } = await this.#site.ok(`GET /contexts?user=${this.#person}&limit=1000`);
    const entries: Entry[] = JSON.parse(text).contexts;
    for (const { id } of entries) this.#everListed.add(id);
    return entries;
  }

  async faults(): Promise<string[]> {
    await this.catchUp();
    const active = (await this.#list()).filter(({ status }) => status === 'active');
    const listed = new Map(active.map(({ id, version }) => [id, version]));
    const faults: string[] = [];
    for (const id of new Set([...listed.keys(), ...this.#copy.keys()])) {
      const [inFeed, inListing] = [this.#copy.get(id), listed.get(id)];
      if (inFeed !== inListing)
        faults.push(`${id} has the version ${inFeed}, but ${inListing} in the listing`);
    }
    // A write that races with the erasure can create a conversation that no listing has time to show.
    const created = this.#site.conversations.filter(({ creator }) => creator === this.#person);
    for (const id of this.#everReported) {
      if (!this.#everListed.has(id) && !created.some((each) => each.id === id))
        faults.push(`${id} was never listed`);
    }
    return faults.map((fault) => `the feed of ${this.#person}: ${fault}`);
  }
}
