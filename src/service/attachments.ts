/**
 * Attachments of messages. A write that was judged valid stores them piece by piece before its messages. Answers have them as base64, read piece by piece
 * while the client reads, or as links.
 */
import { Readable } from 'node:stream';
import { decodeCommand, decodePiece, decodeStoredAttachments, findLargeTexts, findReferences, INLINE_BYTES, PIECE_BYTES, piecesOf, type Command, type CommandOf, type LargeText, type Reply } from '../contexts/index.ts';
import { unpackCommand, type LinkedAttachments, type MadeCommand } from '../ingest/index.ts';
import { ApiError } from '../base/errors.ts';
import { withLinks, type ReadAnswer, type ReadVerb, accepted, notApplied } from '../queries/index.ts';

/** Refusals of a piece after which the write is judged again. */
const NO_WRITES: ReadonlySet<string> = new Set(['context_not_found', 'context_tombstoned', 'context_purged', 'attachment_missing']);

/** How answers show attachments: as the base64 that was sent, or as links. */
export type AttachmentForm = 'inline' | 'links';

/** `bytes`: of the whole file. */
type Piece = Pick<CommandOf<'attach'>, 'bytes' | 'content'>;

/** The header for which a write was judged valid. */
type Judged = Pick<CommandOf<'attach'>, 'incarnation' | 'erasedVersion'>;

interface AttachmentAccess {
  readonly propose: (command: Command) => Promise<Reply>;
  /** Reads from a replica of the context's group. */
  readonly read: (id: string, verb: ReadVerb) => Promise<ReadAnswer>;
}

export class Attachments {
  private readonly access: AttachmentAccess;

  constructor(access: AttachmentAccess) {
    this.access = access;
  }

  /** Stores the attachments of a write that the context lacks. If it refuses them, it will refuse the write too. Throws ApiError. */
  async store(id: string, { attachments, command }: Pick<MadeCommand, 'attachments'> & Partial<MadeCommand>, judged: Judged): Promise<void> {
    const stored = await this.findStored(id, attachments.map(({ sha }) => sha));
    for (const file of attachments) {
      if (stored.has(file.sha)) continue;
      const pieceAt = async (number: number): Promise<Piece> => ({ bytes: file.content.length, content: file.content.subarray(number * PIECE_BYTES, (number + 1) * PIECE_BYTES) });
      if (await this.sendPieces(id, file.sha, pieceAt, judged)) continue;
      // The context may be created by this write.
      if (command === undefined || !(await this.create(id, command)) || !(await this.sendPieces(id, file.sha, pieceAt, judged))) return;
    }
  }

  /** Copies the attachments that JSON text of context `from` refers to. */
  async copy(from: string, to: string, text: Uint8Array, judged: Judged): Promise<void> {
    for (const sha of new Set(findReferences(text).map((reference) => reference.sha))) {
      await this.sendPieces(to, sha, (number) => this.piece(from, sha, number), judged);
    }
  }

  /** Those of the attachments that the context has; none if there is no context. */
  async findStored(id: string, shas: readonly string[]): Promise<LinkedAttachments> {
    if (shas.length === 0) return new Map();
    try {
      const { body } = await this.access.read(id, { verb: 'stored_attachments', shas });
      return new Map(decodeStoredAttachments(body)?.map(({ sha, start }) => [sha, base64(start)]));
    } catch (error) {
      if (error instanceof ApiError && error.code === 'context_not_found') return new Map();
      throw notApplied(error);
    }
  }

  /** A piece of an attachment; null if there is none. */
  async piece(id: string, sha: string, number: number): Promise<Piece | null> {
    const { body } = await this.access.read(id, { verb: 'attachment', sha, piece: number });
    return body.length === 0 ? null : decodePiece(body);
  }

  /** Content of an attachment from its `first` piece on. */
  async *content(id: string, sha: string, first: Piece): AsyncGenerator<Uint8Array> {
    yield first.content;
    for (let number = 1; number * PIECE_BYTES < first.bytes; number++) {
      const piece = await this.piece(id, sha, number);
      if (piece === null) throw new Error(`attachment ${sha} of context ${JSON.stringify(id)} was erased while it was read`);
      yield piece.content;
    }
  }

  /** The body of an answer, with its attachments as base64 or as links. */
  render(id: string, { body, mayHaveAttachments = false }: ReadAnswer, as: AttachmentForm): Buffer | Readable {
    if (!mayHaveAttachments) return body;
    if (as === 'links') return withLinks(id, body);
    return findReferences(body).length === 0 ? body : Readable.from(this.inline(id, body), { objectMode: false });
  }

  /** As `render`, for a body with stand-ins. A tail cannot end early as other pages do, so its large texts are read while the client reads. */
  renderTail(id: string, answer: ReadAnswer, as: AttachmentForm): Buffer | Readable {
    const texts = answer.mayHaveAttachments === true ? findLargeTexts(answer.body) : [];
    return texts.length === 0 ? this.render(id, answer, as) : Readable.from(this.inlineTexts(id, answer.body, texts, as), { objectMode: false });
  }

  private async *inlineTexts(id: string, body: Buffer, texts: readonly LargeText[], as: AttachmentForm): AsyncGenerator<Buffer> {
    const withFiles = (json: Buffer): Iterable<Buffer> | AsyncIterable<Buffer> => (as === 'links' ? [withLinks(id, json)] : this.inline(id, json));
    // Small values share a piece.
    let last: { readonly key: string; readonly piece: Piece | null } | undefined;
    let copied = 0;
    for (const text of texts) {
      const contents: Uint8Array[] = [body.subarray(copied, text.start)];
      for (const { piece, start, end } of piecesOf(text)) {
        const key = `${text.sha}/${piece}`;
        if (last?.key !== key) last = { key, piece: await this.piece(id, text.sha, piece) };
        if (last.piece === null) throw new Error(`attachment ${text.sha} of context ${JSON.stringify(id)} was erased while it was read`);
        contents.push(last.piece.content.subarray(start, end));
      }
      yield* withFiles(Buffer.concat(contents));
      copied = text.end;
    }
    yield* withFiles(body.subarray(copied));
  }

  /** JSON text with its files in place. */
  async *inline(id: string, text: Buffer): AsyncGenerator<Buffer> {
    let copied = 0;
    for (const { start, end, sha } of findReferences(text)) {
      const first = await this.piece(id, sha, 0);
      // Erased since, or the client's own text.
      if (first === null) continue;
      yield text.subarray(copied, start);
      copied = end;
      let isFirst = true;
      for await (const content of this.content(id, sha, first)) {
        yield Buffer.from(base64(isFirst ? content.subarray(INLINE_BYTES) : content), 'latin1');
        isFirst = false;
      }
    }
    yield text.subarray(copied);
  }

  /** Sends pieces as the context asks for them; false if it does not exist or takes no writes. */
  private async sendPieces(id: string, sha: string, pieceAt: (number: number) => Promise<Piece | null>, judged: Judged): Promise<boolean> {
    for (let number = 0; ; ) {
      const piece = await pieceAt(number);
      if (piece === null) throw new ApiError('conflict', 'An attachment was erased while it was copied. Nothing was applied.');
      const reply = await this.access.propose({ type: 'attach', context: id, sha, piece: number, ...piece, ...judged }).catch((error: unknown) => {
        throw notApplied(error, 'A file could not be stored in time. Nothing was applied. Retry.');
      });
      if (!reply.ok && NO_WRITES.has(reply.code)) return false;
      const { next, isWhole } = accepted(id, 'attach', reply);
      if (isWhole) return true;
      number = next;
    }
  }

  /** Creates the context with the settings that the write has for it; false if the write will not create one. */
  private async create(id: string, command: Uint8Array): Promise<boolean> {
    const write = decodeCommand(unpackCommand(command) ?? command);
    if (write?.type !== 'append' || write.create === null || write.ifVersion > 0) return false;
    await this.access.propose({ type: 'put', context: id, settings: write.create, ifConfigRevision: 0, mustExist: false });
    return true;
  }
}

function base64(content: Uint8Array): string {
  return Buffer.from(content.buffer, content.byteOffset, content.length).toString('base64');
}
