/**
 * Keeps the files of a request within a format's limits while a window is arranged: the oldest
 * become notes. Each decision depends only on the messages so far, as in signed-thinking.ts. So an
 * append changes the prefix only if it exceeds a limit, and then frees half of that limit.
 */
import { pieceKey, readAttachment, type WindowRead } from '../contexts/index.ts';
import { readContent } from './content.ts';
import { mediaNote, textContent } from './conversation.ts';
import type { AssistantItem, Content, MediaContent, ProviderFormat } from './conversation.ts';
import { longestSide, retypedMedia, retypedPart } from './file-content.ts';
import { partOf, type StoredPart } from './json.ts';

/** Position of an item in a window. */
export interface Slot {
  /** Content of a user's turn or of a result, or the items of an answer. */
  readonly items: (Content | AssistantItem)[];
  readonly index: number;
  /** Number of the assistant's turn that has the item, or of the last one before it. */
  readonly turn: number;
}

interface SentFile extends Slot {
  readonly media: MediaContent;
  /** Of its base64. */
  readonly bytes: number;
  /** Longest side of an image; 0 if it is unknown or has no limit. */
  readonly pixels: number;
}

export class RequestFiles {
  readonly #format: ProviderFormat;
  /** In the order they were stored. */
  readonly #sent = new Set<SentFile>();
  #hasGrown = false;

  constructor(format: ProviderFormat) {
    this.#format = format;
  }

  /** Takes each item that may hold a file. */
  add(slot: Slot, read: WindowRead | undefined): void {
    const item = slot.items[slot.index];
    const media = item?.type === 'verbatim' ? generatedIn(item.part) : item;
    if (item === undefined || media?.type !== 'media') return;
    const isAnswer = 'origin' in item;
    if (item.type === 'media' && !this.#format.sendsFile(media, { isAnswer })) return;
    const hasPixels = media.kind === 'image' && this.#format.fileLimits.pixels !== undefined;
    const { bytes, start } = contentOf(media.data, read);
    this.#sent.add({ ...slot, media, bytes, pixels: hasPixels ? longestSide(start()) : 0 });
    this.#hasGrown = true;
  }

  /** Replaces the files above the limits, and returns their slots. `answers`: turns of the assistant so far. */
  fit(answers: number): readonly Slot[] {
    if (!this.#hasGrown) return NONE;
    this.#hasGrown = false;
    const before = [...this.#sent];
    const { bytes, images, imageBytes, documents, pixels } = this.#format.fileLimits;
    for (const file of before) {
      const otherBytes = isDocument(file) ? (documents?.bytes ?? bytes) : bytes;
      const bytesMax = file.media.kind === 'image' ? imageBytes : otherBytes;
      if (file.bytes > bytesMax || file.pixels > (pixels?.max ?? 0)) this.#hide(file);
    }
    const imagesMax = (): number =>
      pixels !== undefined && [...this.#sent].some((file) => file.pixels > pixels.many)
        ? pixels.images
        : images;
    this.#limit(answers, ({ media }) => (media.kind === 'image' ? 1 : 0), imagesMax);
    if (documents !== undefined)
      this.#limit(
        answers,
        (file) => Number(isDocument(file)),
        () => documents.count,
      );
    this.#limit(
      answers,
      (file) => file.bytes,
      () => bytes,
    );
    return before.filter((file) => !this.#sent.has(file));
  }

  #limit(answers: number, weightOf: (file: SentFile) => number, max: () => number): void {
    const files = [...this.#sent].filter((file) => weightOf(file) > 0);
    let sum = files.reduce((total, file) => total + weightOf(file), 0);
    if (sum <= max()) return;
    for (const file of files) {
      // A file that the model has not seen stays if it fits.
      if (sum <= (file.turn < answers ? max() / 2 : max())) return;
      sum -= weightOf(file);
      this.#hide(file);
    }
  }

  #hide(file: SentFile): void {
    const { items, index, media } = file;
    const note = textContent(`${mediaNote(media)} (above the limits of one request)`);
    items[index] = { ...items[index], ...note, isChanged: true };
    this.#sent.delete(file);
  }
}

const NONE: readonly Slot[] = [];

function isDocument({ media }: SentFile): boolean {
  return media.kind === 'file' && !media.mediaType.startsWith('video/');
}

/** Corrects the media types in an item. Returns whether one was wrong. */
export function retype({ items, index }: Slot): boolean {
  const item = items[index];
  if (item?.type === 'media') {
    items[index] = retypedMedia(item);
  } else if (item?.part != null) {
    const part = retypedPart(item.part);
    if (part !== item.part) items[index] = Object.assign({ ...item }, { part });
  }
  return items[index] !== item;
}

/** The file in a part of an answer that returns as it came. */
function generatedIn(part: StoredPart): ReturnType<typeof readContent>[number] | undefined {
  if (part.kind === 'reasoning-file') return readContent({ ...part, kind: 'file' })[0];
  if (part.kind !== 'image_generation_call') return undefined;
  return readContent(partOf({ type: 'image', data: part.value['result'] }))[0];
}

/** Size and first bytes of base64, which may refer to an attachment. */
function contentOf(
  data: string,
  read: WindowRead | undefined,
): { readonly bytes: number; readonly start: () => Buffer } {
  const [, sha] = data.split('\u0001');
  if (sha === undefined || read === undefined)
    return { bytes: data.length, start: () => Buffer.from(data, 'base64') };
  const { rows, context } = read;
  return {
    bytes: 4 * Math.ceil((readAttachment(rows, context, sha)?.bytes ?? 0) / 3),
    start: () => {
      const piece = rows.get('attachmentPiece', context, pieceKey(sha, 0)) ?? new Uint8Array();
      return Buffer.from(piece.buffer, piece.byteOffset, piece.length);
    },
  };
}
