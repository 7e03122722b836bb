/** A tool call and its result in each layout that the store reads. */

/** A call and its result; the tool's name is the id too. */
export const RESULT_LAYOUTS: Record<string, (name: string, text: string) => readonly object[]> = {
  plain: (name, text) => [
    { type: 'tool_call', id: name, name, input: {} },
    { type: 'tool_result', toolCallId: name, output: { rows: [text] } },
  ],
  anthropic: (name, text) => [
    { type: 'tool_use', id: name, name, input: {} },
    { type: 'tool_result', tool_use_id: name, content: [{ type: 'text', text }] },
  ],
  chat: (name, text) => [
    { type: 'function', id: name, function: { name, arguments: '{}' } },
    { type: 'text', tool_call_id: name, text },
  ],
  responses: (name, output) => [
    { type: 'function_call', call_id: name, name, arguments: '{}' },
    { type: 'function_call_output', call_id: name, output },
  ],
  agents: (name, text) => [
    { type: 'function_call', callId: name, name, arguments: '{}' },
    { type: 'function_call_result', callId: name, name, output: { type: 'text', text } },
  ],
  model: (toolName, value) => [
    { type: 'tool-call', toolCallId: toolName, toolName, input: {} },
    {
      type: 'tool-result',
      toolCallId: toolName,
      toolName,
      output: { type: 'json', value: [value] },
    },
  ],
  ui: (name, output) => [
    { type: `tool-${name}`, toolCallId: name, state: 'output-available', input: {}, output },
  ],
  pydantic: (name, content) => [
    { part_kind: 'tool-call', tool_call_id: name, tool_name: name, args: {} },
    { part_kind: 'tool-return', tool_call_id: name, tool_name: name, content },
  ],
  gemini: (name, text) => [
    { functionCall: { name, args: {} } },
    { functionResponse: { name, response: { text } } },
  ],
  bedrock: (name, text) => [
    { toolUse: { toolUseId: name, name, input: {} } },
    { toolResult: { toolUseId: name, content: [{ text }] } },
  ],
};

/** The messages of a call and its result, which may be one part. */
export function toolStep([call, ...results]: readonly object[]): object[] {
  return [
    { role: 'assistant', parts: [call] },
    ...results.map((result) => ({ role: 'tool', parts: [result] })),
  ];
}
