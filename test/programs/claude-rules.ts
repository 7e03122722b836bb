/** Claude's thinking, and the rules by which it refuses a request. */
import { hash } from 'node:crypto';
import { assertAnthropic } from '../providers/rules/index.ts';
import { blocksOf, itemsOf, type Body, type Item } from './requests.ts';

const THOUGHT = 'The newest result decides the next step.';

/** Hash of the prompt before a thinking block, without cache marks and other thinking. */
function signatureOf(system: Body['system'], messages: readonly Item[]): string {
  const prompt = [{ role: 'system', content: system ?? [] }, ...messages].flatMap((message) =>
    blocksOf(message)
      .filter(({ type }) => type !== 'thinking')
      .map((block) => [message.role, { ...block, cache_control: undefined }]),
  );
  return hash('sha256', JSON.stringify(prompt), 'base64');
}

/** Why Claude would refuse the request: its roles, results, marks or thinking. Null if it is valid. */
export function faultOf(body: Body): string | null {
  try {
    assertAnthropic(body as unknown as Parameters<typeof assertAnthropic>[0]);
  } catch (error) {
    return String(error);
  }
  const messages = itemsOf(body);
  for (const [index, message] of messages.entries()) {
    const thinking = blocksOf(message).find(({ type }) => type === 'thinking');
    if (thinking === undefined) continue;
    if (thinking.signature !== signatureOf(body.system, messages.slice(0, index)))
      return `messages.${index}.content.0: Invalid \`signature\` in \`thinking\` block`;
  }
  return null;
}

/** Thinking that is bound to this request. */
export function thinkingOf(body: Body) {
  const signature = signatureOf(body.system, itemsOf(body));
  return { type: 'thinking', thinking: THOUGHT, signature };
}
