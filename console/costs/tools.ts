/** Tokens that the calls and results of each tool take in windows. Has no IO. */
import type { WindowMessage } from 'client/types.ts';
import { blocksOf, type Block } from '../conversations/message-parts.ts';

/** Name of results whose call is not in the window, and that name no tool themselves. */
const UNNAMED = 'unknown tool';
const NAME_FIELDS = ['toolName', 'name', 'tool_name'];

export interface ToolSum {
  readonly name: string;
  readonly results: number;
  /** Of calls and results. */
  readonly tokens: number;
  readonly largest: LargestResult | null;
}

interface LargestResult {
  readonly context: string;
  /** Absent in the replacement of a compaction. */
  readonly seq: number | undefined;
  readonly tokens: number;
}

export interface ToolUse {
  /** Of all messages, with or without tools. */
  readonly tokens: number;
  /** The largest first. */
  readonly tools: readonly ToolSum[];
}

/** `calibration`: the provider's tokens for one counted token. */
export function toolUseOf(
  context: string,
  counted: readonly WindowMessage[],
  calibration: number,
): ToolUse {
  const messages = counted.map((one) => ({
    ...one,
    token_count: Math.round(one.token_count * calibration),
  }));
  const tokens = messages.reduce((sum, message) => sum + message.token_count, 0);
  return { tokens, tools: sumByName(toolsByMessage(context, messages).flat()) };
}

/** For each message, the tools whose results it has. */
export function resultNames(messages: readonly WindowMessage[]): string[][] {
  return toolsByMessage('', messages).map((tools) => [
    ...new Set(tools.filter(({ results }) => results > 0).map(({ name }) => name)),
  ]);
}

/** For each message, one entry for each of its calls and results. */
function toolsByMessage(context: string, messages: readonly WindowMessage[]): ToolSum[][] {
  // Some providers use an id again in a later turn, so the latest call of an id counts.
  const names = new Map<string, string>();
  return messages.map((message) => {
    const found: ToolSum[] = [];
    for (const { part, block, tokens } of weighedBlocks(message)) {
      const result = { results: 1, tokens, largest: { context, seq: message.seq, tokens } };
      if (block.type === 'result') {
        found.push({ ...result, name: names.get(block.id) ?? nameIn(part) });
      } else if (block.type === 'call') {
        const name = block.name || UNNAMED;
        if (block.id !== '') names.set(block.id, name);
        const call = block.output === null ? { results: 0, tokens, largest: null } : result;
        found.push({ ...call, name });
      }
    }
    return found;
  });
}

/** A window has token counts only for whole messages. Their blocks share them by length. */
function weighedBlocks(message: WindowMessage): { part: object; block: Block; tokens: number }[] {
  const blocks = message.parts.flatMap((part) =>
    blocksOf([part]).map((block) => ({ part, block, length: JSON.stringify(block).length })),
  );
  const whole = blocks.reduce((sum, { length }) => sum + length, 0);
  return blocks.map(({ part, block, length }) => {
    return { part, block, tokens: Math.round((message.token_count * length) / whole) };
  });
}

function nameIn(part: object): string {
  const names = NAME_FIELDS.map((field): unknown => Reflect.get(part, field));
  return names.find((name): name is string => typeof name === 'string' && name !== '') ?? UNNAMED;
}

function sumByName(tools: readonly ToolSum[]): ToolSum[] {
  const sums = new Map<string, ToolSum>();
  for (const tool of tools) {
    const sum = sums.get(tool.name) ?? { ...tool, results: 0, tokens: 0 };
    const isLarger = (tool.largest?.tokens ?? -1) > (sum.largest?.tokens ?? -1);
    sums.set(tool.name, {
      name: tool.name,
      results: sum.results + tool.results,
      tokens: sum.tokens + tool.tokens,
      largest: isLarger ? tool.largest : sum.largest,
    });
  }
  return [...sums.values()].sort((a, b) => b.tokens - a.tokens);
}
