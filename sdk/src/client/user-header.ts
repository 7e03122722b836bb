/** Encoding of a person's id for the header `Fastpaca-User`. */

export const USER_LENGTH_MAX = 249;
/** HTTP forbids control characters and drops outer spaces. Half a surrogate pair has no UTF-8. */
const UNSENDABLE = /^ | $|[^ -~\u0080-\ud7ff\ue000-\u{10ffff}]/u;

export function isUserId(id: unknown): id is string {
  if (typeof id !== 'string' || id === '') return false;
  return id.length <= USER_LENGTH_MAX && !UNSENDABLE.test(id);
}

/** The value that `fetch` sends as the UTF-8 of the id. */
export function userHeader(id: string): string {
  const bytes = new TextEncoder().encode(id);
  return bytes.length === id.length || encodesHeaders() ? id : String.fromCharCode(...bytes);
}

/** By the standard, each character of a header is one byte. Cloudflare's runtime takes any text. */
function encodesHeaders(): boolean {
  try {
    return new Headers({ probe: '€' }).has('probe');
  } catch {
    return false;
  }
}
