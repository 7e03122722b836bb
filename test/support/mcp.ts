/** Requests to /mcp without a client package, for tests of statuses, headers and bytes. */
import { call, type Answer } from './processes.ts';

export const MCP_HEADERS = {
  accept: 'application/json, text/event-stream',
  'content-type': 'application/json',
};
export const LIST_TOOLS = { jsonrpc: '2.0', id: 1, method: 'tools/list' };

export function toolCall(name: string, input: object): object {
  return { jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name, arguments: input } };
}

export function postMcp(url: string, message: object, headers: object = {}): Promise<Answer> {
  return call(url, 'POST', message, { ...MCP_HEADERS, ...headers });
}

/** The message in an answer, which is JSON or one event. */
export function messageOf(text: string) {
  return JSON.parse(/^data: (.*)$/m.exec(text)?.[1] ?? text);
}
