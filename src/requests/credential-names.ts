/**
 * Recognises credentials by their names. A name counts by its whole words: `X-Api-Key`, `apiKey` and
 * `api_key` are one name, and `secretary` is no `secret`.
 */

const WORD = /[A-Z]+(?![a-z])|[A-Z]?[a-z]+/g;
const SECRET =
  '(?:authori[sz]ation|authentication|bearer|cookie|credential|pass(?:word|wd|phrase)|secret)s?';
const KEY =
  '(?:api|access|private|secret|signing|encryption|subscription|license|master|auth) ?keys?';
const TOKEN = '(?:api|access|auth|bearer|refresh|session) ?token';
/** Terms that mean a credential wherever they stand in a name. */
const TERM = `${KEY}|${TOKEN}|client ?secret|connection ?string`;
/** Words that follow a credential's name, and leave it one. Digits are dropped: `b64` is `b`. */
const SUFFIX = 'value|string|header|hash|json|base|b|v|old|new|prod|production|staging|dev|test';

const HAS_TERM = new RegExp(`\\b(?:${TERM})\\b`);
/** Last words that make a name one of a fact about a credential, as in `api_key_id`. */
const OF_CREDENTIAL = /\b(?:name|type|owner|alias|id|ttl|age|expiry|count|scope|source|status)$/;
const ENDS_AS_SECRET = new RegExp(`\\b(?:${SECRET}|token|jwt|pwd)(?: (?:${SUFFIX}))*$`);
/** Settings are often written as one word, such as `PGPASSWORD`. */
const HAS_SECRET = new RegExp(`\\b${SECRET}\\b|(?:password|secret)\\b|\\bo?auth$`);
/** The tokens that a model reads and writes. */
const MODELS_TOKEN = /\b(?:eos|bos|pad|unk|stop|per|max|first|last) token$/;
const IN_QUERY = /\b(?:key|sig|signature|pass)$|^code$/;

/** The name's words in lower case, with a space between them. */
export function wordsOf(name: string): string {
  return (name.match(WORD) ?? []).join(' ').toLowerCase();
}

/** Whether the name is that of a credential, as `db_password` is and `password_reset` is not. */
export function namesCredential(words: string): boolean {
  if (OF_CREDENTIAL.test(words) || MODELS_TOKEN.test(words)) return false;
  return HAS_TERM.test(words) || ENDS_AS_SECRET.test(words);
}

/** The wider rule for a request's settings, where hiding too much costs no label. */
export function mentionsCredential(words: string): boolean {
  return namesCredential(words) || HAS_TERM.test(words) || HAS_SECRET.test(words);
}

/** The rule for a parameter in the query of a URL. */
export function signsUrl(words: string): boolean {
  return mentionsCredential(words) || IN_QUERY.test(words);
}
