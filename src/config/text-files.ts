/** Text of settings files, as editors and shells save it: UTF-8 or UTF-16. */

/** Without a byte order mark, the first character tells UTF-16: it is ASCII. */
export function decodeText(bytes: Uint8Array): string {
  if (bytes[0] === 0xff || bytes[1] === 0) return new TextDecoder('utf-16le').decode(bytes);
  if (bytes[0] === 0xfe || bytes[0] === 0) return new TextDecoder('utf-16be').decode(bytes);
  return new TextDecoder().decode(bytes);
}
