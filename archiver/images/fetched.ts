/** The pages of an image that one read has fetched. */
import { pageOf, rowIn, type ImageKey, type ImagePage, type Manifest } from './image.ts';
import type { ImagePart, PageRange } from './queries.ts';

const BLOCK_PAGES_MAX = 32;

export class FetchedImage {
  /** A context may return and cool again during a read. */
  #digest = '';
  #manifest: Manifest = [];
  readonly #pages = new Map<number, ImagePage>();

  /** The row, or the pages to fetch first. Each miss repeats the read, so they get more each time. */
  find(digest: string, name: ImageKey): { value: Uint8Array | undefined } | PageRange {
    if (digest !== this.#digest) return { from: 0, count: 1 };
    const number = pageOf(this.#manifest, name);
    const page = this.#pages.get(number);
    if (page !== undefined) return { value: rowIn(page, name) };
    const count = Math.min(BLOCK_PAGES_MAX, Math.ceil(this.#pages.size / 2));
    return { from: number - (number % count), count };
  }

  add(digest: string, from: number, { manifest, pages }: ImagePart): void {
    if (digest !== this.#digest) this.#pages.clear();
    this.#digest = digest;
    this.#manifest = manifest;
    for (const [i, page] of pages.entries()) this.#pages.set(from + i, page);
  }
}
