/**
 * Replaces references to lost attachments (files and large texts) in a salvaged message with a
 * placeholder text. An attachment is lost if no image (cold copy) in the archive has it any more.
 */
import { encodeUtf8 } from '../../../base/codec.ts';
import type { Remains } from '../../records/archive/losses.ts';
import { findReferences } from '../../records/attachments.ts';
import { spliced, splicedParts, type Splice } from '../../records/large-texts.ts';
import { PartRole, type NewMessage } from '../../records/message.ts';

const NOTE = '"[A file or a very long text was lost here.]"';
const NOTE_STRING = encodeUtf8(NOTE);
const NOTE_PART = encodeUtf8(`{"type":"text","text":${NOTE}}`);
const NO_METADATA = encodeUtf8('{}');
const QUOTE = 0x22;
const BYTES_PER_TOKEN = 3;

/** Returns `message` itself if it refers to no lost attachment. `files`: those that survive. */
export function withoutLostFiles(message: NewMessage, files: Remains['files']): NewMessage {
  const { partsText, metadataText } = message;
  const inParts = stringNotes(partsText, files);
  const inMetadata = stringNotes(metadataText, files);
  if (inParts.length + inMetadata.length === 0) return message;
  const notesOfParts = message.parts.map(({ start, end, role }): Splice[] => {
    const own = inParts.filter((note) => note.start >= start && note.end <= end);
    // An ordinary part is replaced whole by a text part. In a tool call or result only the string
    // is replaced, because calls and results must stay paired.
    return own.length > 0 && role === PartRole.none ? [{ start, end, json: NOTE_PART }] : own;
  });
  const noted = splicedParts(message, notesOfParts.flat());
  const parts = noted.parts.map((part, i) => {
    if (notesOfParts[i]?.length === 0) return part;
    const tokens = Math.min(part.tokens, Math.ceil((part.end - part.start) / BYTES_PER_TOKEN));
    return { ...part, tokens, kind: part.role === PartRole.none ? 'text' : part.kind };
  });
  const saved = message.parts.reduce(
    (sum, { tokens }, i) => sum + tokens - (parts[i]?.tokens ?? 0),
    0,
  );
  return {
    ...noted,
    parts,
    tokens: message.tokensGiven ? message.tokens : Math.max(0, message.tokens - saved),
    metadataText:
      metadataText[0] === QUOTE && inMetadata.length > 0
        ? NO_METADATA
        : spliced(metadataText, inMetadata),
  };
}

/**
 * Returns a placeholder for each JSON string that refers to a lost attachment. Such a string
 * contains no escaped quote, so the nearest quotes around the reference are its bounds.
 */
function stringNotes(json: Uint8Array, files: Remains['files']): Splice[] {
  const notes: Splice[] = [];
  for (const { start, end, sha } of findReferences(json)) {
    if (files.has(sha) || start < (notes.at(-1)?.end ?? 0)) continue;
    const span = { start: json.lastIndexOf(QUOTE, start), end: json.indexOf(QUOTE, end) + 1 };
    notes.push({ ...span, json: NOTE_STRING });
  }
  return notes;
}
