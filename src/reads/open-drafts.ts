/** The answer that lists the open drafts of a context. */
import { listDrafts, readDraft, type Rows } from '../contexts/index.ts';
import { timestamp } from '../queries/index.ts';

export function renderDrafts(rows: Rows, context: string): Buffer {
  const drafts = listDrafts(rows, context).open.flatMap((id) => {
    const draft = readDraft(rows, context, id);
    if (draft === null) return [];
    const { offset, isStopped, ttlSeconds, updatedAt, metadataText } = draft;
    return [
      `{"draft":${JSON.stringify(id)},"offset":${offset},"stop":${isStopped},"ttl_seconds":${ttlSeconds},"updated_at":"${timestamp(updatedAt)}","metadata":${Buffer.from(metadataText).toString()}}`,
    ];
  });
  return Buffer.from(`{"drafts":[${drafts.join(',')}]}\n`);
}
