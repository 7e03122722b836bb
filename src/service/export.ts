/**
 * Export of a range of messages as lines of JSON, read in slices. The first slice fixes the end of the range. Messages never
 * change, so later slices may be read at any time.
 */
import { withLinks, type Consistency, type MessageExport, type MessagesQuery, type ReadAnswer, type SliceQuery } from '../queries/index.ts';
import type { Attachments, AttachmentForm } from './attachments.ts';
import { decodeSlice } from '../reads/index.ts';

/** See ContextService.slice. */
type ReadSlice = (id: string, query: SliceQuery, consistency: Consistency) => Promise<ReadAnswer & { isHere: boolean }>;

export type ExportQuery = Omit<MessagesQuery, 'limit'> & { readonly attachmentForm?: AttachmentForm };

export function messageExporter(read: ReadSlice, attachments: Pick<Attachments, 'inline'>) {
  const open = async (id: string, { attachmentForm = 'inline', ...query }: ExportQuery, consistency: Consistency): Promise<MessageExport> => {
    let answer = await read(id, { ...query, lastSeq: null }, consistency);
    async function* slices(): AsyncGenerator<Buffer> {
      for (;;) {
        const { lastSeq, nextSeq, lines } = decodeSlice(answer.body);
        if (answer.mayHaveAttachments !== true) yield lines;
        else if (attachmentForm === 'links') yield withLinks(id, lines);
        else yield* attachments.inline(id, lines);
        if (nextSeq === null) return;
        // The replica of this node has all messages up to lastSeq; one of another node may not.
        answer = await read(id, { ...query, fromSeq: nextSeq, toSeq: null, afterVersion: null, lastSeq }, answer.isHere ? 'stale' : consistency);
      }
    }
    return { appliedIndex: answer.appliedIndex, slices: slices() };
  };
  return { open };
}
