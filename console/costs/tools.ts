/** Tokens that the calls and results of each tool take in windows. Has no IO. */
import type { WindowMessage } from 'client/types.ts';
import { CallPairs } from '../../src/messages/call-pairs.ts';
import { toolNameOf } from '../../src/messages/tool-parts.ts';
import { blocksOf, type Block } from '../conversations/message-parts.ts';

/** Name of results whose call is not in the window, and that name no tool themselves. */
const UNNAMED = 'unknown tool';

/** A call, a result, or a part with both. */
export interface Use {
  readonly name: string;
  /** Absent in the replacement of a compaction. */
  readonly seq: number | undefined;
  readonly tokens: number;
  readonly isResult: boolean;
}

export function tokensOf(uses: readonly Use[]): number {
  return uses.reduce((sum, { tokens }) => sum + tokens, 0);
}

/** For each message, the tools whose results it has. */
export function resultNames(messages: readonly WindowMessage[]): string[][] {
  return usesByMessage(messages).map((uses) => [
    ...new Set(uses.filter(({ isResult }) => isResult).map(({ name }) => name)),
  ]);
}

export function usesByMessage(messages: readonly WindowMessage[]): Use[][] {
  const names = new CallPairs<string>();
  return messages.map((message) => {
    names.beginMessage(message.role);
    return weighedBlocks(message).flatMap(({ part, block, tokens }) => {
      const use = { seq: message.seq, tokens, isResult: true };
      if (block.type === 'result') {
        const name = names.addResult(block.id) ?? (toolNameOf('', { ...part }) || UNNAMED);
        return { ...use, name };
      }
      if (block.type !== 'call') return [];
      const name = block.name || UNNAMED;
      if (block.id !== '' && block.output === null) names.addCall(block.id, name, name);
      return { ...use, name, isResult: block.output !== null };
    });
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
