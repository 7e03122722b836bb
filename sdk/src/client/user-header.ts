/** Encoding of a person's id for the header `Fastpaca-User`. */

export const USER_LENGTH_MAX = 249;
/** Control characters, and halves of surrogate pairs, which have no UTF-8. */
const UNSENDABLE = /[^ -~\u0080-\ud7ff\ue000-\u{10ffff}]/u;
const ENCODED = "UTF-8''";

export function isUserId(id: unknown): id is string {
  if (typeof id !== 'string' || id === '') return false;
  return id.length <= USER_LENGTH_MAX && !UNSENDABLE.test(id);
}

/** As RFC 8187 where needed: runtimes differ in how they send other characters than ASCII. */
export function userHeader(id: string): string {
  const isPlain = /^[!-~]+$/.test(id) && !id.startsWith(ENCODED);
  return isPlain ? id : ENCODED + encodeURIComponent(id);
}
