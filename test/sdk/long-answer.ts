/** An answer as the AI SDK stores it: one message with all steps, each of about 400 tokens. */
import type { NewMessage } from '../../sdk/src/index.ts';

export function longAnswer(steps: number): NewMessage {
  const parts = Array.from({ length: steps }, (_, step) => [
    { type: 'step-start' },
    { type: 'text', text: 'Let me look.' },
    {
      type: 'tool-find',
      toolCallId: `call_${step}`,
      state: 'output-available',
      input: {},
      output: `Result ${step}. ${'word '.repeat(400)}`,
    },
  ]);
  return { role: 'assistant', parts: parts.flat() };
}
