/** Tools that a provider runs for a fee. Most usage objects omit them, so a report adds their count. */

const PAID_ITEM = /^(?:web_search|file_search|code_interpreter|image_generation)_call$/;

/** The store leaves such a call unpriced, unless the provider's usage counts its tools. */
export function withHostedTools<T extends object | null | undefined>(usage: T, count: number): T {
  return usage && count > 0 ? { ...usage, hosted_tool_requests: count } : usage;
}

/** Counts them in the `output` of a response of OpenAI. */
export function hostedItemsIn(output: unknown): number {
  return Array.isArray(output) ? output.filter((item) => PAID_ITEM.test(item?.type)).length : 0;
}

/** Counts them among the AI SDK's parts. The dynamic ones are those of MCP, and are free. */
export function hostedCallsIn(parts: readonly object[]): number {
  const isRun = (part: object) => 'providerExecuted' in part && part.providerExecuted;
  const isCall = (part: object) => 'type' in part && part.type === 'tool-call';
  const isDynamic = (part: object) => 'dynamic' in part && part.dynamic;
  return parts.filter((part) => isCall(part) && isRun(part) && !isDynamic(part)).length;
}
