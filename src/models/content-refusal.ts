/**
 * The words of servers that refuse something in a request's messages. They are narrow on purpose:
 * an error that is not understood must remove nothing. Only refusal.ts calls this.
 */

export type Medium = 'image' | 'audio' | 'video' | 'document';

export interface ContentRefusal {
  readonly kind: 'content';
  /** `file`: of any medium. `any`: a filter has objected to a text or a file. */
  readonly subject: Medium | 'file' | 'reasoning' | 'brokenCall' | 'any';
  /** The most such contents that the server takes, if it says so. */
  readonly countMax: number | null;
  /** The index of the message that it names. A proxy may count otherwise than the request. */
  readonly index: number | null;
  /** The error's text, which may name a file's URL or id. */
  readonly words: string;
}

const AT_MOST = [
  /(?:at most|up to|maximum of|more than) (?<count>\d+) (?<medium>image|audio|video|document)/i,
  /too many (?<medium>image)s.{0,60}?(?:max(?:imum)?(?: allowed)?(?: is)?:?|>) (?<count>\d+)/i,
  /number of (?:allowed )?(?<medium>image)s.{0,40}?(?:\(|of |is )(?<count>\d+)/i,
];
const NONE = [
  /(?<medium>image|audio|video)[ _](?:input|url|content)s? (?:is|are) (?:not|only) supported/i,
  /(?:not|n't|endpoints found that) support (?<medium>image|audio|video)(?:s| input|_url)/i,
  /(?:unknown variant|text-only server:) \W?(?<medium>image|video)_url/i,
  /is not a multimodal model/i,
];
const BAD_FILE = [
  /(?:error|timeout) while downloading/i,
  /(?:could ?not|cannot|unable to|failed to) (?:process|download|fetch|retrieve|load|decode|identify) (?:the |input )?(?:image|file|pdf|media|audio|video|multimodal|content from)/i,
  /(?:invalid|unsupported)[ _](?:base64 )?(?:(?:PNG |JPE?G )?image|file (?:data|type|format))|\b(?:invalid|unsupported)_file\b/i,
  /image_parse_error|not (?:represent|contain) a valid .{0,30}image|image (?:is not valid|cannot be decoded)/i,
  /unsupported content\[\]\.type|'input_file' is not supported|tool call should be 'Input text'/i,
  /\.(?:image|document|pdf)\.source\b|image (?:exceeds|dimensions)|PDF (?:pages|specified)/i,
  /too many images|too much media|disallowed by the website's robots/i,
  /(?:file not found|no such file object)\W+file[-_]|\bfile[-_]\w{6,}\W+(?:was |were )?not found/i,
  // vLLM repeats the error of its download.
  /\b4\d\d, message='[^']*', url=/,
];
const FILTERED = [
  /code: content_filter|content_?policy_?violation|content management policy/i,
  /flagged as potentially violating|limited access to this content|your input was flagged/i,
  /content exists risk|content violates usage guidelines|considered high risk/i,
  /input (?:\w+ )?data may contain inappropriate|input new_sensitive|unsafe or sensitive content/i,
];
/** OpenAI cannot read reasoning that another organisation or region has encrypted. */
const FOREIGN_REASONING =
  /invalid_encrypted_content|encrypted content .{0,80}could not be verified/i;
/** vLLM has only Python's words for that. They remove nothing unless a call's arguments are no JSON. */
const BROKEN_CALL = /parse tool call arguments|: line \d+ column \d+ \(char \d+\)/i;
const INDEX = /\b(?:messages|input)[.[](\d+)/;

export function contentRefusalIn(words: string): ContentRefusal | null {
  const index = INDEX.exec(words)?.[1];
  const said = {
    kind: 'content',
    countMax: null,
    index: index ? Number(index) : null,
    words,
  } as const;
  const limit = matchIn(words, [...AT_MOST, ...NONE]);
  if (limit) {
    const { medium = 'file', count = '0' } = limit.groups ?? {};
    return { ...said, subject: medium.toLowerCase() as Medium | 'file', countMax: Number(count) };
  }
  if (FOREIGN_REASONING.test(words)) return { ...said, subject: 'reasoning', countMax: 0 };
  if (BROKEN_CALL.test(words)) return { ...said, subject: 'brokenCall', countMax: 0 };
  if (matchIn(words, BAD_FILE)) return { ...said, subject: 'file' };
  return matchIn(words, FILTERED) ? { ...said, subject: 'any' } : null;
}

function matchIn(words: string, patterns: readonly RegExp[]) {
  return patterns.map((pattern) => pattern.exec(words)).find((match) => match !== null);
}
