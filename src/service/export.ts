/**
 * Export of a range of messages as lines of JSON, read in slices. The first slice fixes the end of the range. Messages never
 * change, so later slices may be read at any time.
 */
import { withLinks, type Consistency, type MessageExport, type MessagesQuery, type SliceQuery } from '../queries/index.ts';
import type { Attachments, AttachmentForm } from './attachments.ts';
import { decodeSlice, type ContextReads } from '../reads/index.ts';

interface ExportAccess {
  readonly reads: Pick<ContextReads, 'read' | 'readsHere'>;
  readonly attachments: Pick<Attachments, 'inline'>;
}

export type ExportQuery = Omit<MessagesQuery, 'limit'> & { readonly attachmentForm?: AttachmentForm };

export async function openExport({ reads, attachments }: ExportAccess, id: string, { attachmentForm = 'inline', ...range }: ExportQuery, consistency: Consistency): Promise<MessageExport> {
  const read = async (query: SliceQuery, how: Consistency) => {
    const wasHere = reads.readsHere(id);
    return { ...(await reads.read(id, { verb: 'slice', query }, how)), isHere: wasHere && reads.readsHere(id) };
  };
  let answer = await read({ ...range, lastSeq: null }, consistency);
  async function* slices(): AsyncGenerator<Buffer> {
    for (;;) {
      const { lastSeq, nextSeq, lines } = decodeSlice(answer.body);
      if (answer.mayHaveAttachments !== true) yield lines;
      else if (attachmentForm === 'links') yield withLinks(id, lines);
      else yield* attachments.inline(id, lines);
      if (nextSeq === null) return;
      // The replica of this node has all messages up to lastSeq; one of another node may not.
      answer = await read({ ...range, fromSeq: nextSeq, toSeq: null, afterVersion: null, lastSeq }, answer.isHere ? 'stale' : consistency);
    }
  }
  return { appliedIndex: answer.appliedIndex, slices: slices() };
}
