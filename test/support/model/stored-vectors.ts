/** Compares the vectors in Postgres with its messages. The stand-in's calls tell each vector's text. */
import { crc32 } from 'node:zlib';
import type { EmbeddingCall } from './embeddings.ts';

/** Words with a digit tell the texts of a test apart. */
const MARKERS = /\b[a-z]*\d\w*/g;

/** One statement, so that vectors and messages are of the same moment. */
export const VECTORS = `
SELECT json_build_object('place', v.context_id || ' #' || v.seq, 'hash', hash, 'message', convert_from(body, 'UTF8'))::text AS text
FROM message_vectors v LEFT JOIN messages m
  ON (m.context_id, m.seq) = (v.context_id, v.seq) AND replaced_at_version IS NULL AND role <> ''`;

/** Messages that contain $1, and wait for a vector or wrongly lack one. */
export const UNEMBEDDED = `
SELECT context_id || ' #' || seq || ' ' || left(convert_from(body, 'UTF8'), 200) AS text
FROM messages m JOIN contexts c ON c.id = context_id
WHERE strpos(convert_from(body, 'UTF8'), $1) > 0 AND (
  (context_id, seq) IN (SELECT context_id, seq FROM fastpaca_unembedded)
  OR c.status = 'active' AND replaced_at_version IS NULL AND role <> 'system' AND parts @? '$[*].text ? (@ != "")'
    AND NOT EXISTS (SELECT FROM message_vectors WHERE context_id = m.context_id AND seq = m.seq))`;

export interface StoredVector {
  readonly place: string;
  readonly text: string;
  /** Its message is neither removed nor erased. */
  readonly hasMessage: boolean;
  /** Its message has that text. A vector can be ahead while an edit waits for its flush. */
  readonly isCurrent: boolean;
}

/** `rows`: those of VECTORS. */
export function vectorsIn(
  rows: readonly { text: string }[],
  calls: readonly EmbeddingCall[],
): StoredVector[] {
  const sent = new Set(calls.flatMap(({ input }) => input));
  const byHash = Map.groupBy(sent, (text) => crc32(text));
  return rows.map((row) => {
    const { place, hash, message } = JSON.parse(row.text);
    const texts = byHash.get(hash) ?? [];
    const isInMessage = (text: string): boolean =>
      message !== null && (text.match(MARKERS) ?? []).every((word) => message.includes(word));
    const current = texts.find(isInMessage);
    const text = current ?? texts.join();
    return { place, text, hasMessage: message !== null, isCurrent: current !== undefined };
  });
}
