/**
 * Tools that a message defines, such as the MCP servers of an `additional_tools` item. The log has
 * them without their credentials (src/requests/credentials.ts), so a model cannot use that form.
 */
import { parseSpelt } from '../../base/exact-json.ts';
import { isObject, type JsonObject } from '../../base/json.ts';

export const REDACTED = '[redacted]';
export const REDACTED_JSON = JSON.stringify(REDACTED);

/** The members that describe a function to the model. They are never redacted in a message. */
export const OF_FUNCTION =
  /^(?:parameters|(?:in|out)put_?schema|input_examples|annotations|configs|_meta)$/i;

/** Returns the tool to use in place of `tool`; undefined removes it. */
type ToolMap = (tool: JsonObject) => JsonObject | undefined;

/** The members that list tools. An update of the tools has `add` or `replace` in its `tools`. */
const LISTS = ['tools', 'mcp_servers', 'add', 'replace'];
/** The members that have one tool, in an entry that means nothing without it. */
const SINGLES = ['tool', 'definition'];

export function isRedacted(tool: JsonObject): boolean {
  const settings = Object.entries(tool).filter(([name]) => !OF_FUNCTION.test(name));
  return JSON.stringify(settings).includes(REDACTED_JSON);
}

/**
 * Replaces each redacted tool in a message's JSON by what `find` returns for it, or else omits it.
 * Null if nothing of the message is left.
 */
export function withUsableTools(
  json: string,
  find: (tool: JsonObject, message: JsonObject) => JsonObject | undefined = () => undefined,
): string | null {
  if (!json.includes(REDACTED_JSON)) return json;
  const message = parseSpelt<JsonObject>(json);
  let isChanged = false;
  const usable = mapTools(message, (tool) => {
    if (!isRedacted(tool)) return tool;
    isChanged = true;
    return find(tool, message);
  });
  if (!isChanged) return json;
  const rest = usable?.[message['type'] === 'additional_tools' ? 'tools' : 'content'];
  return usable === undefined || (Array.isArray(rest) && rest.length === 0)
    ? null
    : JSON.stringify(usable);
}

/** Maps the tools of a request, a message or a block. Undefined if it has lost its only tool. */
export function mapTools(holder: JsonObject, map: ToolMap): JsonObject | undefined {
  const mapEntry: ToolMap = (entry) => ('definition' in entry ? mapTools(entry, map) : map(entry));
  const mapped: Record<string, unknown> = { ...holder };
  for (const [name, value] of Object.entries(holder)) {
    if (Array.isArray(value)) {
      if (LISTS.includes(name)) mapped[name] = mapObjects(value, mapEntry);
      if (name === 'content') mapped[name] = mapObjects(value, (block) => mapTools(block, map));
    } else if (isObject(value)) {
      if (LISTS.includes(name)) mapped[name] = mapTools(value, map);
      if (SINGLES.includes(name)) mapped[name] = mapEntry(value);
      if (mapped[name] === undefined) return undefined;
    }
  }
  return mapped;
}

function mapObjects(list: readonly unknown[], map: ToolMap): unknown[] {
  return list.flatMap((element) => (isObject(element) ? (map(element) ?? []) : [element]));
}
