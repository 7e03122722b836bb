/** The beginning of a message in one line, for lists and quotes. */
import { textsOf } from '../../src/messages/message-texts.ts';
import { blocksOf, type Block } from './message-parts.ts';

const LENGTH_MAX = 300;

/** Thinking, data and system prompts are left out unless the message has nothing else. */
export function previewOf(parts: readonly object[]): string {
  const blocks = blocksOf(parts);
  const said = blocks.filter(
    (block) => block.type !== 'reasoning' && block.type !== 'json' && !('isSystem' in block),
  );
  const line = lineOf(said.length > 0 ? said : blocks).slice(0, 2 * LENGTH_MAX);
  return line
    .replace(/\s+/g, ' ')
    .trim()
    .slice(0, LENGTH_MAX)
    .replace(/\p{Surrogate}$/u, '');
}

function lineOf(blocks: readonly Block[]): string {
  let line = '';
  for (const block of blocks) {
    if (line.length > 2 * LENGTH_MAX) break;
    line += `${line === '' ? '' : ' '}${textOf(block)}`;
  }
  return line;
}

function textOf(block: Block): string {
  switch (block.type) {
    case 'text':
      return block.text;
    case 'reasoning':
      return `Thinking: ${block.text}`;
    case 'json':
      return valuesOf(block.value);
    case 'file':
      return `[${block.name || block.kind}]`;
    case 'call': {
      const result = block.output === null ? '' : ` → ${textOf(block.output)}`;
      return `${block.name}(${valuesOf(block.input)})${result}`;
    }
    case 'result':
      return `${block.isError ? 'Error: ' : ''}${lineOf(block.blocks) || 'Empty'}`;
  }
}

/** The values that a search finds in tool data, with the names of their fields. */
function valuesOf(data: unknown): string {
  const texts = textsOf([{ output: data }]).slice(0, LENGTH_MAX);
  return texts
    .map(({ label, text }, i) => (label === texts[i - 1]?.label ? text : label + text))
    .join(', ');
}
