/** The protocol of /mcp, by the official SDK. Loaded on first use, to keep the start fast. */
import {
  createMcpHandler,
  INVALID_PARAMS,
  ProtocolError,
  Server,
} from '@modelcontextprotocol/server';
import manifest from '../../../../package.json' with { type: 'json' };
import { TOOLS, type ToolInput, type ToolName, type ToolResult } from './mcp-tools.ts';

type RunTool = (name: ToolName, input: ToolInput) => Promise<ToolResult>;

const annotations = { readOnlyHint: true, openWorldHint: false };
const tools = Object.entries(TOOLS).map(([name, tool]) => ({ name, ...tool, annotations }));

/** Answers one request of any protocol version, and keeps no state. Rejects if `run` does. */
export async function serveMcp(request: Request, run: RunTool) {
  let call: Promise<ToolResult> | undefined;
  const factory = () => serverOf((name, input) => (call = run(name, input)));
  const answer = await createMcpHandler(factory, { keepAliveMs: 0 }).fetch(request);
  const body = Buffer.from(await answer.arrayBuffer());
  // The SDK would send the error with 200, and hide it from the log, the audit trail and retries.
  await call;
  // The server decides whether a connection stays open.
  const { connection: _connection, ...headers } = Object.fromEntries(answer.headers);
  return { status: answer.status, headers, body };
}

/** Not McpServer, whose validation would refuse the nulls and quoted numbers that models send. */
function serverOf(run: RunTool): Server {
  const info = { name: 'fastpaca', version: manifest.version };
  // Without `listChanged`, a subscription ends at once, so no answer stays open.
  const server = new Server(info, { capabilities: { tools: {} } });
  server.setRequestHandler('tools/list', () => ({ tools }));
  server.setRequestHandler('tools/call', async ({ params: { name, arguments: input = {} } }) => {
    if (name !== 'recall' && name !== 'read') {
      throw new ProtocolError(INVALID_PARAMS, 'There is no such tool. Call recall or read.');
    }
    const { text, isError } = await run(name, input);
    return { content: [{ type: 'text', text }], isError };
  });
  return server;
}
