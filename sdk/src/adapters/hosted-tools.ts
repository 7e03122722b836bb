/** Tools that a provider runs for a fee. Most usage objects omit them, so a report adds them. */

/** The store leaves such a call unpriced, unless the provider's usage counts its tools. */
export function withHostedTools<T extends object | null | undefined>(usage: T, count: number): T {
  return usage && count > 0 ? { ...usage, hosted_tool_requests: count } : usage;
}

/** The member of a usage with the calls in OpenAI's `output`. The store knows which have a fee. */
export function calledToolsIn(output: unknown): { called_tools: string[] } | undefined {
  const types = Array.isArray(output) ? output.map((item) => String(item?.type)) : [];
  const called_tools = [...new Set(types)].filter((type) => type.endsWith('_call'));
  return called_tools.length === 0 ? undefined : { called_tools };
}

/** The AI SDK's parts have the application's names, so they are counted. Dynamic ones, of MCP, are free. */
export function hostedCallsIn(parts: readonly object[]): number {
  const isRun = (part: object) => 'providerExecuted' in part && part.providerExecuted;
  const isCall = (part: object) => 'type' in part && part.type === 'tool-call';
  const isDynamic = (part: object) => 'dynamic' in part && part.dynamic;
  return parts.filter((part) => isCall(part) && isRun(part) && !isDynamic(part)).length;
}
