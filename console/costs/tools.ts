/** Tokens that the calls and results of each tool take in windows. Has no IO. */
import type { WindowMessage } from 'client/types.ts';
import { CallPairs } from '../../src/base/parts/call-pairs.ts';
import { toolNameOf } from '../../src/base/parts/tool-parts.ts';
import { blocksOf, type Block } from '../conversations/message-parts.ts';

/** Name of results whose call is not in the window, and that name no tool themselves. */
const UNNAMED = 'unknown tool';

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
  const names = new CallPairs<string>();
  return messages.map((message) => {
    const found: ToolSum[] = [];
    names.beginMessage(message.role);
    for (const { part, block, tokens } of weighedBlocks(message)) {
      const result = { results: 1, tokens, largest: { context, seq: message.seq, tokens } };
      if (block.type === 'result') {
        const name = names.addResult(block.id) ?? (toolNameOf('', { ...part }) || UNNAMED);
        found.push({ ...result, name });
      } else if (block.type === 'call') {
        const name = block.name || UNNAMED;
        if (block.id !== '' && block.output === null) names.addCall(block.id, name, name);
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
    blocksOf([part], part === message.parts[0] ? message.role : '').map((block) => ({
      part,
      block,
      length: JSON.stringify(block).length,
    })),
  );
  const whole = blocks.reduce((sum, { length }) => sum + length, 0);
  return blocks.map(({ part, block, length }) => {
    return { part, block, tokens: Math.round((message.token_count * length) / whole) };
  });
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
