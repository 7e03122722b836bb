/**
 * Replaces the credentials that a request has for other servers, such as those of MCP. It reads the
 * JSON once, builds no tree, and leaves all other bytes as they are.
 */
import { parseExact } from '../base/exact-json.ts';
import { afterSpace, parseOr, SIGNS, stringEnd, valueEnd, type JsonObject } from '../base/json.ts';
import type { WireMessage } from '../ingest/index.ts';
import { OF_FUNCTION, REDACTED, REDACTED_JSON } from '../providers/index.ts';
import { mentionsCredential, namesCredential, signsUrl, wordsOf } from './credential-names.ts';

const { CLOSE_ARRAY, CLOSE_OBJECT, COLON, COMMA, OPEN_ARRAY, OPEN_OBJECT, QUOTE } = SIGNS;

/**
 * The part of a call that a JSON text is. In a `message`, only tools and errors are redacted, and in a
 * `response` also the metadata that it repeats.
 */
export type CallPart = 'parameters' | 'tools' | 'labels' | 'message' | 'response';

/** The treatment of a value. A list passes its rule to its elements. */
type Rule =
  | CallPart
  | 'kept'
  /** Tools in a message. Their schemas return to the model from the log, so they stay whole. */
  | 'messageTools'
  /** A credential. Members that only describe it, such as its `type`, stay. */
  | 'secret'
  /** Headers or environment variables, which can have a credential under any name. */
  | 'allSecret'
  /** A tool server's URL. Its path can be a credential too. */
  | 'origin'
  /** As `origin`, with a member that tells a later prompt that the URL is incomplete. */
  | 'markedOrigin'
  | 'url'
  /** The value of an ordinary label. It stays unless it is plainly a credential. */
  | 'label'
  /** An error of the upstream or of a tool server. Its text may quote that server's URL. */
  | 'error';

/** Quick filter: a name that does not match changes no rule, and is not split into words. */
const NOTABLE =
  /auth|bearer|cookie|credential|pass|pwd|secret|key|token|jwt|connect|header|env|ur[li]|endpoint|base|tool|mcp|server|plugin|integration/i;
/** A longer name is cut to its end, which decides its meaning. */
const NAME_CHARS_MAX = 256;
const DESCRIPTIVE = /^(?:type|name|domain)$/;
/** Keywords of JSON Schema whose members are named by the program, such as a property `password`. */
const SCHEMA = /^(?:properties|patternProperties|\$defs|definitions)$/;
/** The members of a message or of a stream's event that lead to tools. */
const AROUND_TOOLS = /^(?:content|content_block|tool_changes|item|output|choices|delta|message)$/;
const TOOLS_IN_MESSAGE = /^(?:tools?|tool_choice|mcp_servers)$/;
/** Quick filter for messages and responses: one of those members, or an escaped letter. */
const MAY_HAVE_TOOLS = /"(?:tools?|tool_choice|mcp_servers|metadata|error)"|\\u00[5-7]/;
const OF_TOOLS = /\b(?:tool|mcp|server|connector|plugin|integration)s?\b/;
const URL_NAME = /\b(?:urls?|uris?|endpoints?|api base)$/;
const FILE_NAME = /\b(?:image|file|audio|video)\b/;
const USER_INFO = /(?<=^[a-z][\w+.-]*:\/\/)[^/?#]*(?=@)/i;
const QUERY_PARAMETER = /([?&][^=?&#]*=)[^&#]+/g;
const URL_IN_TEXT = /\b(?:http|ws)s?:\/\/[^\s"'<>]+/gi;
const HEADER_VALUE = /^Bearer \S{16,}$/;
const PIECES_MAX = 4096;

/** `json` must be valid. Returns the same buffer if it has no credential. */
export function withoutCredentials(json: Buffer, part: CallPart): Buffer {
  // One character for each byte, so that UTF-8 passes unchanged.
  const text = json.toString('latin1');
  if ((part === 'message' || part === 'response') && !MAY_HAVE_TOOLS.test(text)) return json;
  const edited = new EditedText(text);
  const around: Rule[] = [];
  let rule: Rule = part;
  for (let at = afterSpace(text, 0), end = 0; at < text.length; at = afterSpace(text, end)) {
    const sign = text.charCodeAt(at);
    end = at + 1;
    if (sign === COMMA) continue;
    if (sign === CLOSE_OBJECT || sign === CLOSE_ARRAY) {
      around.pop();
      rule = around.at(-1) ?? part;
    } else if (opens(sign) && rule !== 'kept') {
      around.push(rule);
    } else {
      end = sign === QUOTE ? stringEnd(text, at) : Math.max(end, valueEnd(text, at));
      const next = afterSpace(text, end);
      if (text.charCodeAt(next) === COLON) {
        const isPlain = !opens(text.charCodeAt(afterSpace(text, next + 1)));
        rule = ruleOf(nameOf(text.slice(at, end)), around.at(-1) ?? part, isPlain);
        end = next + 1;
      } else {
        edited.replace(at, end, REPLACEMENTS[rule]);
      }
    }
  }
  return edited.bytes() ?? json;
}

/** The value of a message, as the log stores and compares it. */
export function redactedMessage({ value, json }: Pick<WireMessage, 'value' | 'json'>): JsonObject {
  const redacted = withoutCredentials(json, 'message');
  return redacted === json ? value : parseExact(redacted.toString());
}

export function redactedResponse(response: JsonObject): JsonObject {
  const json = JSON.stringify(response);
  const redacted = redactedEvent(json);
  return redacted === json ? response : parseExact(redacted);
}

/** The JSON of a stream's event, for the readers of its draft. */
export function redactedEvent(json: string): string {
  if (!MAY_HAVE_TOOLS.test(json)) return json;
  return withoutCredentials(Buffer.from(json), 'response').toString();
}

function opens(sign: number): boolean {
  return sign === OPEN_OBJECT || sign === OPEN_ARRAY;
}

function nameOf(key: string): string {
  const name = key.includes('\\') ? String(parseOr(key, '')) : key.slice(1, -1);
  return name.slice(-NAME_CHARS_MAX);
}

/** The rule for a member of an object with the rule `outer`. `isPlain`: no object and no list. */
function ruleOf(name: string, outer: Rule, isPlain: boolean): Rule {
  switch (outer) {
    case 'secret':
      return isPlain && DESCRIPTIVE.test(name) ? 'kept' : outer;
    case 'message':
      return messageRule(name);
    case 'response':
      if (name === 'metadata') return 'labels';
      return name === 'response' ? outer : messageRule(name);
    case 'messageTools':
      return OF_FUNCTION.test(name) ? 'kept' : settingRule(name, outer, isPlain);
    case 'labels':
      return isPlain ? labelRule(wordsOf(name)) : settingRule(name, outer, isPlain);
    case 'parameters':
    case 'url':
      return name === 'metadata' ? 'labels' : settingRule(name, 'parameters', isPlain);
    case 'tools':
    case 'origin':
    case 'markedOrigin':
      return settingRule(name, 'tools', isPlain);
    default:
      // The other rules hold for all that is inside their value.
      return outer;
  }
}

function messageRule(name: string): Rule {
  if (TOOLS_IN_MESSAGE.test(name)) return 'messageTools';
  if (name === 'error') return 'error';
  return AROUND_TOOLS.test(name) ? 'message' : 'kept';
}

function labelRule(words: string): Rule {
  if (namesCredential(words)) return 'allSecret';
  if (!URL_NAME.test(words)) return 'label';
  return /\bmcp\b/.test(words) ? 'origin' : 'url';
}

function settingRule(name: string, outer: Rule, isPlain: boolean): Rule {
  if (SCHEMA.test(name)) return 'kept';
  if (!NOTABLE.test(name)) return outer;
  const words = wordsOf(name);
  if (/\bheaders$/.test(words) || (words === 'env' && !isPlain)) return 'allSecret';
  if (mentionsCredential(words)) return 'secret';
  const isInTools = outer === 'tools' || outer === 'messageTools';
  const isOfTool = isInTools || OF_TOOLS.test(words);
  if (!URL_NAME.test(words)) return isOfTool && !isInTools ? 'tools' : outer;
  if (!isOfTool || FILE_NAME.test(words)) return 'url';
  return outer === 'messageTools' && isPlain ? 'markedOrigin' : 'origin';
}

/** Maps the JSON of a plain value to the JSON that is stored. */
type Replacement = (json: string) => string;

const hidden: Replacement = (json) =>
  /^(?:true|false|null|"")$/.test(json) ? json : REDACTED_JSON;

const REPLACEMENTS: Partial<Record<Rule, Replacement>> = {
  secret: hidden,
  allSecret: hidden,
  origin: ofUrl(originOf),
  markedOrigin: ofUrl(originOf, `,"rest_of_url":${REDACTED_JSON}`),
  url: ofUrl(publicUrl),
  label: ofUrl((text) =>
    HEADER_VALUE.test(text) ? REDACTED : text.replace(URL_IN_TEXT, publicUrl),
  ),
  error: ofUrl((text) => text.replace(URL_IN_TEXT, originOf)),
};

/** `mark`: the JSON that follows a changed URL. */
function ofUrl(change: (url: string) => string, mark = ''): Replacement {
  return (json) => {
    const url = parseOr(Buffer.from(json, 'latin1').toString(), null);
    if (typeof url !== 'string') return json;
    const changed = change(url);
    return changed === url ? json : Buffer.from(JSON.stringify(changed) + mark).toString('latin1');
  };
}

function originOf(url: string): string {
  const origin = URL.parse(url)?.origin ?? 'null';
  if (origin !== 'null') return url === `${origin}/` ? url : origin;
  return url === '' ? url : REDACTED;
}

function publicUrl(url: string): string {
  return url
    .replace(USER_INFO, REDACTED)
    .replace(QUERY_PARAMETER, (text, name: string) =>
      signsUrl(wordsOf(name.slice(-NAME_CHARS_MAX))) ? name + REDACTED : text,
    );
}

/** A Latin-1 text with replacements, which are made from its start to its end. */
class EditedText {
  readonly #text: string;
  readonly #done: Buffer[] = [];
  readonly #pieces: string[] = [];
  #copied = 0;

  constructor(text: string) {
    this.#text = text;
  }

  replace(start: number, end: number, replacement: Replacement | undefined): void {
    if (replacement === undefined) return;
    const before = this.#text.slice(start, end);
    const after = replacement(before);
    if (after === before) return;
    this.#pieces.push(this.#text.slice(this.#copied, start), after);
    this.#copied = end;
    // Millions of small strings would fill the heap.
    if (this.#pieces.length >= PIECES_MAX) this.#flush();
  }

  /** Null if nothing was replaced. */
  bytes(): Buffer | null {
    if (this.#copied === 0) return null;
    this.#flush();
    return Buffer.concat([...this.#done, Buffer.from(this.#text.slice(this.#copied), 'latin1')]);
  }

  #flush(): void {
    this.#done.push(Buffer.from(this.#pieces.splice(0).join(''), 'latin1'));
  }
}
