/**
 * Tool servers in a prompt that is built from the log. The log has no credentials, so the model gets
 * a server only if the request names it, and then as the request has it.
 */
import { stringFrom, type JsonObject } from '../../base/json.ts';
import { WireMessage, type MessageList, type RequestParts } from '../../ingest/index.ts';
import { isRedacted, mapTools, REDACTED_JSON, withUsableTools } from '../../providers/index.ts';

export function withNamedServers(shown: MessageList, request: RequestParts): MessageList {
  if (!shown.some(({ json }) => json.includes(REDACTED_JSON))) return shown;
  const inMessages = toolsIn(request.messages.map(({ value }) => value));
  const inFields = toolsIn([request.fields]);
  const find = (tool: JsonObject, { type }: JsonObject) => {
    // The model has the request's own tools already, and such an item would add them again.
    const sources = type === 'additional_tools' ? [inMessages] : [inMessages, inFields];
    const named = sources.map((tools) => tools.get(nameOf(tool)));
    // A program may send back an item that it has read from the store.
    return named.find((each) => each !== undefined && !isRedacted(each));
  };
  return shown.flatMap((message) => {
    if (!message.json.includes(REDACTED_JSON)) return [message];
    const json = withUsableTools(message.json.toString(), find);
    return json === null ? [] : [new WireMessage(Buffer.from(json))];
  });
}

/** The newest definition of each tool, by its name. */
function toolsIn(holders: readonly JsonObject[]): Map<string, JsonObject> {
  const tools = new Map<string, JsonObject>();
  for (const holder of holders) {
    mapTools(holder, (tool) => {
      tools.set(nameOf(tool), tool);
      return tool;
    });
  }
  return tools;
}

function nameOf({ type, server_label: label, name }: JsonObject): string {
  return `${stringFrom(type)} ${stringFrom(label ?? name ?? '')}`;
}
