/**
 * Recognises an event stream. Some servers and proxies give it another Content-Type, or none. The
 * providers' packages do not look at that header, so a direct call works with them.
 */
import { beginningOf, withReaders, type UpstreamAnswer } from '../../models/index.ts';

const EVENT_STREAM = 'text/event-stream';
/** Fewer than any event with output has, so the wait for them delays none. */
const BEGINNING_BYTES = 24;
/** A field or a comment. llama.cpp has the field `error`. */
const FIRST_LINE = /^\s*(?:data|event|id|retry|error)?:/;

export function isStream({ headers }: UpstreamAnswer): boolean {
  return String(headers['content-type']).toLowerCase().startsWith(EVENT_STREAM);
}

/** Corrects the Content-Type of the answer to a request for a stream. Never rejects. */
export async function withStreamLabel(answer: UpstreamAnswer): Promise<UpstreamAnswer> {
  if (answer.error !== null || isStream(answer)) return answer;
  // The body keeps its error for the next reader.
  const beginning = await beginningOf(answer.body, BEGINNING_BYTES).catch(() => '');
  const label = FIRST_LINE.test(String(beginning)) && { 'content-type': EVENT_STREAM };
  return { ...answer, headers: { ...answer.headers, ...label }, body: withReaders(answer.body) };
}
