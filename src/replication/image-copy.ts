/** Images of cold contexts in a backup: a frame with the manifest, then a frame for each page. */
import {
  decodeManifest,
  decodePage,
  digestOf,
  type ImageName,
  type StoredPage,
} from '../../archiver/index.ts';
import type { FrameReader } from '../base/backup-stream.ts';
import { quotedId, type StoredRow } from '../contexts/index.ts';

/** Images that share one query. */
const AHEAD_IMAGES = 256;

type ReadPages = (names: readonly ImageName[], from: number) => Promise<readonly StoredPage[]>;

/** Read-ahead buffer for the images of a list, in its order. */
export class ImageReadAhead {
  readonly #names: readonly ImageName[];
  readonly #read: ReadPages;
  #index = 0;
  /** By context. */
  #fetched = new Map<string, StoredPage[]>();

  constructor(names: readonly ImageName[], read: ReadPages) {
    this.#names = names;
    this.#read = read;
  }

  /** The manifest, then each page. Ends with null if the archive lacks one or has other bytes. */
  async *parts(name: ImageName): AsyncGenerator<Uint8Array | null> {
    this.#index = this.#names.indexOf(name, this.#index);
    const stored = (await this.#page(name, 0))?.manifest ?? null;
    const manifest = stored && decodeManifest(stored, name.digest);
    if (manifest === null) return yield null;
    yield stored;
    for (const [number, { digest }] of manifest.entries()) {
      const page = await this.#page(name, number);
      if (page === undefined || digestOf(page.bytes) !== digest) return yield null;
      yield page.bytes;
    }
  }

  async #page({ context }: ImageName, number: number): Promise<StoredPage | undefined> {
    const find = () => this.#fetched.get(context)?.find(({ page }) => page === number);
    if (find() === undefined) {
      const ahead = this.#names.slice(this.#index, this.#index + AHEAD_IMAGES);
      this.#fetched = Map.groupBy(await this.#read(ahead, number), (page) => page.context);
    }
    return find();
  }
}

/** A page of a backup that matches the digest in its context's header. */
export interface SavedPage extends StoredPage {
  readonly rows: readonly StoredRow[];
  readonly isLast: boolean;
}

/** Reads the frames of one image, each of which begins with its type. Throws Error at any damage. */
export async function* savedPages(
  frames: FrameReader,
  { context, image, digest }: ImageName,
): AsyncGenerator<SavedPage> {
  const damaged = () => new Error(`the cold copy of ${quotedId(context)} is damaged`);
  const stored = (await frames.frame()).subarray(1);
  const manifest = decodeManifest(stored, digest);
  if (manifest === null) throw damaged();
  for (let page = 0; page < manifest.length; page++) {
    const bytes = (await frames.frame()).subarray(1);
    const rows = decodePage(bytes, manifest, page)?.map((row) => ({ ...row, context }));
    if (rows === undefined) throw damaged();
    const isLast = page === manifest.length - 1;
    yield { context, image, page, bytes, manifest: page === 0 ? stored : null, rows, isLast };
  }
}
