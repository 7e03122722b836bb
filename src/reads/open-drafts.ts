/** The open drafts of a context, as values and as the API's answer. */
import { listDrafts, readDraft, type Rows } from '../contexts/index.ts';
import { timestamp, type OpenDraft } from '../queries/index.ts';

export function openDrafts(rows: Rows, context: string): OpenDraft[] {
  return storedDrafts(rows, context).map(({ id, metadataText }) => ({
    draft: id,
    metadata: JSON.parse(Buffer.from(metadataText).toString()),
  }));
}

export function renderDrafts(rows: Rows, context: string): Buffer {
  const drafts = storedDrafts(rows, context).map(
    ({ id, offset, isStopped, ttlSeconds, updatedAt, metadataText }) =>
      `{"draft":${JSON.stringify(id)},"offset":${offset},"stop":${isStopped},"ttl_seconds":${ttlSeconds},"updated_at":"${timestamp(updatedAt)}","metadata":${Buffer.from(metadataText).toString()}}`,
  );
  return Buffer.from(`{"drafts":[${drafts.join(',')}]}\n`);
}

function storedDrafts(rows: Rows, context: string) {
  return listDrafts(rows, context).open.flatMap((id) => {
    const draft = readDraft(rows, context, id);
    return draft === null ? [] : [{ ...draft, id }];
  });
}
