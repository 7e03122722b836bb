/**
 * The part of a window's read that concerns recall. A read is synchronous, so it first answers with
 * what it needs. Its caller then searches (window-recall.ts), and reads again with the passages.
 */
import { hash } from 'node:crypto';
import { readableText } from '../messages/message-texts.ts';
import { minus, seqsOf } from '../base/seq-ranges.ts';
import {
  encodeMessageRow,
  erasuresOf,
  incarnationOf,
  LargeTexts,
  messageAt,
  PartRole,
  Removals,
  RoleKind,
  type ContextHeader,
  type ProjectionElement,
  type RecallTurn,
  type Rows,
  type WindowRead,
} from '../contexts/index.ts';
import {
  type LinesQuery,
  type Passages,
  type RecallNeed,
  messageRow,
  renderMessage,
  timestamp,
} from '../queries/index.ts';

/** Of a longer question, only its beginning and its end are read. */
const QUESTION_CHARS_MAX = 4000;
/** The same for an embedding model, which may take only 256 tokens. */
const SHORT_CHARS_MAX = 800;
/** Lines that are read in one turn of the event loop. */
const LINES_BYTES_MAX = 256 * 1024;
/** Member of the metadata of the message that has the passages. */
const RECALLED = 'fastpaca_recalled';

/** Changes whenever a message that is stored already does. */
export function stateOf(header: ContextHeader): string {
  const { createdAt, editedVersion, erasedVersion } = header;
  return [createdAt, incarnationOf(header), editedVersion, erasedVersion].join();
}

export function needOf(read: WindowRead, header: ContextHeader, turn: RecallTurn): RecallNeed {
  const { rows, context, view } = read;
  const { seq, row, shown, tokens } = turn;
  const json = new LargeTexts(rows, context).inline(renderMessage(seq, row));
  const text = readableText(JSON.parse(Buffer.from(json).toString()).parts);
  const question = endsOf(text, QUESTION_CHARS_MAX);
  const shortQuestion = endsOf(text, SHORT_CHARS_MAX);
  const state = stateOf(header);
  const atVersion = header.editedVersion > view.version ? view.version : null;
  const key = digestOf([state, seq, shown, tokens, atVersion]);
  const life = [header.createdAt, incarnationOf(header)].join();
  return { key, state, seq, shown, tokens, question, shortQuestion, life, atVersion };
}

/** Names the question within its context, whatever else changes. */
export function turnNameOf({ life, seq, shortQuestion }: RecallNeed): string {
  return digestOf([life, seq, shortQuestion]);
}

function endsOf(text: string, lengthMax: number): string {
  const half = lengthMax / 2;
  return text.length <= lengthMax ? text : `${text.slice(-half)}\n${text.slice(0, half)}`;
}

function digestOf(values: readonly unknown[]): string {
  return hash('sha256', JSON.stringify(values), 'base64');
}

/** The message of the user that has the passages. As in a replacement, it has no seq. */
export function recalledElement({ row }: RecallTurn, passages: Passages): ProjectionElement {
  const { text, tokens, seqs } = passages;
  const partsText = Buffer.from(JSON.stringify([{ type: 'text', text }]));
  const part = {
    start: 1,
    end: partsText.length - 1,
    kind: 'text',
    role: PartRole.none,
    callId: '',
    tokens,
  };
  const message = {
    roleText: Buffer.from('"user"'),
    roleKind: RoleKind.user,
    idText: Buffer.alloc(0),
    partsText,
    metadataText: Buffer.from(JSON.stringify({ [RECALLED]: seqs })),
    parts: [part],
    tokens,
    tokensGiven: false,
  };
  const { version, stampMs, writtenMs } = row;
  const stored = { version, stampMs, writtenMs, links: [], windowTokens: 0, windowCount: 0 };
  const made = messageRow(encodeMessageRow(message, stored));
  return {
    source: 'replacement',
    seq: 0,
    position: 0,
    row: made,
    kept: null,
    tokens,
    isLegacy: true,
  };
}

/** f64 of the first seq that it lacks, then one message a line (../lines.ts). Throws ArchiveMiss. */
export function linesAnswer(rows: Rows, id: string, query: LinesQuery): Buffer {
  const { fromSeq, toSeq, atVersion } = query;
  const version = atVersion ?? Number.MAX_SAFE_INTEGER;
  const texts = new LargeTexts(rows, id);
  const lines: Uint8Array[] = [Buffer.alloc(8)];
  let bytes = 0;
  let next = toSeq + 1;
  const current = new Removals(rows, id).current(fromSeq, toSeq + 1, version);
  // The rows of an erasure that is under way still have their text.
  const erasing = atVersion === null ? [] : erasuresOf(rows, id);
  const readable = erasing.reduce(
    (rest, erased) => minus(rest, [erased.fromSeq, erased.endSeq]),
    current,
  );
  for (const seq of seqsOf(readable)) {
    if (bytes >= LINES_BYTES_MAX) {
      next = seq;
      break;
    }
    const row = messageAt(rows, id, seq, version);
    if (row === null || row.isErased === true || row.roleKind === RoleKind.system) continue;
    const role = Buffer.from(row.bytes.subarray(row.roleStart, row.roleEnd));
    const parts = Buffer.from(texts.inline(row.bytes.subarray(row.partsStart, row.partsEnd)));
    // JSON has line breaks only between its tokens.
    const json = parts.toString().replace(/[\n\r]/g, ' ');
    const line = `{"seq":${seq},"role":${role},"parts":${json},"token_count":0,"inserted_at":"${timestamp(row.stampMs)}"}\n`;
    lines.push(Buffer.from(line));
    bytes += line.length;
  }
  const body = Buffer.concat(lines);
  body.writeDoubleBE(next);
  return body;
}

export function decodeLines(body: Buffer): { nextSeq: number; lines: Uint8Array } {
  // Each search would copy any other buffer to its thread.
  const lines = new Uint8Array(new SharedArrayBuffer(body.length - 8));
  lines.set(body.subarray(8));
  return { nextSeq: body.readDoubleBE(0), lines };
}
