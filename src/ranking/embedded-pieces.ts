/** The pieces of a message that get a vector, and where a search finds them again. */
import { crc32 } from 'node:zlib';
import type { NearPiece } from '../queries/index.ts';
import { linesOf, seqOf, type Slice } from './lines.ts';
import { saidIn } from './said.ts';
import { spansOf, textOf, type Span } from './texts.ts';

/** About 20,000 characters, as in the archive's index of words. */
const PIECES_MAX = 25;
/** Up to this length a message is read whole, so that its pieces are those of a search. */
const READ_LENGTH_MAX = 256 * 1024;
/** A piece is looked for by its beginning. */
const BEGINNING_LENGTH = 64;

export interface EmbeddedPiece {
  readonly seq: number;
  readonly hash: number;
  readonly text: string;
  /** In the text of the message without its thinking. */
  readonly start: number;
}

export function piecesToEmbed(slice: Slice): EmbeddedPiece[] {
  return linesOf(slice).flatMap(piecesOf);
}

/** The nearness of some `spans` of a message, by their index. They may include its thinking. */
export function nearnessBySpan(
  line: string,
  spans: readonly Span[],
  near: readonly NearPiece[],
): Map<number, number> {
  const bySpan = new Map<number, number>();
  const hashes = spans.map((span) => crc32(textOf(span)));
  let pieces: EmbeddedPiece[] | undefined;
  for (const { hash, nearness } of near) {
    let index = hashes.indexOf(hash);
    // Only a message with thinking, or a changed one, must be parsed again.
    if (index === -1) {
      pieces ??= piecesOf(line);
      const piece = pieces.find((one) => one.hash === hash);
      index = piece === undefined ? -1 : indexOfMiddle(piece, spans);
    }
    if (index !== -1) bySpan.set(index, Math.max(nearness, bySpan.get(index) ?? 0));
  }
  return bySpan;
}

/** The span that has the middle of the piece; -1 if none has. */
function indexOfMiddle(piece: EmbeddedPiece, spans: readonly Span[]): number {
  const whole = spans[0]?.message.text ?? '';
  const found = whole.indexOf(piece.text.slice(0, BEGINNING_LENGTH), piece.start);
  const middle = Math.max(found, piece.start) + piece.text.length / 2;
  return spans.findIndex(({ end }) => middle < end);
}

/** Servers refuse an empty text. U+FFFC stands for a file. */
function isEmbeddable(text: string): boolean {
  return /[^\s\ufffc]/.test(text);
}

function piecesOf(line: string): EmbeddedPiece[] {
  const message = saidIn(line, (length) => length > READ_LENGTH_MAX);
  return spansOf('', message)
    .slice(0, PIECES_MAX)
    .map((span) => {
      const text = textOf(span);
      return { seq: seqOf(line), hash: crc32(text), text, start: span.start };
    })
    .filter(({ text }) => isEmbeddable(text));
}
