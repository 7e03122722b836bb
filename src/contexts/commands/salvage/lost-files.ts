/** Puts notes in place of the files and large texts of a salvaged message that no image has any more. */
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

/** The same message if it has none. */
export function withoutLostFiles(message: NewMessage, files: Remains['files']): NewMessage {
  const { partsText, metadataText } = message;
  const inParts = stringNotes(partsText, files);
  const inMetadata = stringNotes(metadataText, files);
  if (inParts.length + inMetadata.length === 0) return message;
  const notesOfParts = message.parts.map(({ start, end, role }): Splice[] => {
    const own = inParts.filter((note) => note.start >= start && note.end <= end);
    // A call or a result keeps its place, since the other half of its pair needs it.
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

/** A note for each string with a reference to a lost one. Such a string has no escaped quote. */
function stringNotes(json: Uint8Array, files: Remains['files']): Splice[] {
  const notes: Splice[] = [];
  for (const { start, end, sha } of findReferences(json)) {
    if (files.has(sha) || start < (notes.at(-1)?.end ?? 0)) continue;
    const span = { start: json.lastIndexOf(QUOTE, start), end: json.indexOf(QUOTE, end) + 1 };
    notes.push({ ...span, json: NOTE_STRING });
  }
  return notes;
}
