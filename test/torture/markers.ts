/**
 * Markers: every message, summary, draft and file has a word that occurs nowhere else. Commands
 * with a text are too short to be compressed, and files are random, so a plain search finds it.
 */
import { createHash } from 'node:crypto';

/** `t` in a text, `f` in a file. */
const WORD = /mark[tf]([0-9a-f]{20})/g;
/** Above the size from which a file is stored apart from its message. */
const FILE_BYTES = 52_000;

/** The tokens that a message claims in a conversation with summaries, so that few fill its window. */
const HEAVY_TOKENS = 700;

/** A word of every message, so that each question recalls earlier messages. */
const TOPIC = { type: 'text', text: 'parcel' };

export const textMarksIn = (text: string): string[] => text.match(/markt[0-9a-f]{20}/g) ?? [];

export class Marker {
  readonly id: string;
  readonly tenant: string;
  readonly hasFile: boolean;
  /** Conversations that may have it. Add one before the request is sent. */
  readonly holders = new Set<object>();
  /** Conversations that do not hold it, and whose disks may rightly have its text until a purge. */
  readonly excused = new Set<object>();
  isHeavy = false;
  #releasedAt = 0;

  constructor(id: string, tenant: string, hasFile: boolean) {
    this.id = id;
    this.tenant = tenant;
    this.hasFile = hasFile;
  }

  get text(): string {
    return `markt${this.id}`;
  }

  get file(): Buffer {
    const bytes = createHash('shake256', { outputLength: FILE_BYTES }).update(this.id).digest();
    bytes.write(`markf${this.id}`, FILE_BYTES / 2);
    return bytes;
  }

  get message(): object {
    const url = this.hasFile && `data:image/png;base64,${this.file.toString('base64')}`;
    const files = url ? [{ type: 'file', mediaType: 'image/png', url }] : [];
    const parts = [{ type: 'text', text: this.text }, TOPIC, ...files];
    return { role: 'user', parts, ...(this.isHeavy && { token_count: HEAVY_TOKENS }) };
  }

  /** Call when the cluster has said that an erasure, or the purge, is complete. */
  release(conversation: object, isPurged: boolean): void {
    const wasExcused = isPurged && this.excused.delete(conversation);
    if (this.holders.delete(conversation) || wasExcused) this.#releasedAt = performance.now();
  }

  isErased(since: number): boolean {
    return this.holders.size === 0 && this.#releasedAt < since;
  }

  isOffDisks(word: string, since: number): boolean {
    return this.isErased(since) && (word !== this.text || this.excused.size === 0);
  }
}

export class Markers extends Map<string, Marker> {
  create(tenant: string, hasFile: boolean): Marker {
    const id = createHash('sha256').update(String(this.size)).digest('hex').slice(0, 20);
    const marker = new Marker(id, tenant, hasFile);
    this.set(id, marker);
    return marker;
  }

  *find(text: string): Generator<{ word: string; marker: Marker }> {
    for (const [word, id = ''] of text.matchAll(WORD)) {
      const marker = this.get(id);
      // LevelDB may split a word between two blocks.
      if (marker !== undefined) yield { word, marker };
    }
  }
}
