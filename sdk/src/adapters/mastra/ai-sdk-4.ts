/** Parts of the AI SDK 4, which Mastra has too, in the layout of later versions. Windows read only that. */

type Fields = Readonly<Record<string, unknown>>;

/** The other states have the same name in both. */
const TOOL_STATES = new Map<unknown, string>([
  ['partial-call', 'input-streaming'],
  ['call', 'input-available'],
  ['result', 'output-available'],
]);

/** Whether windows would lose the content of a part that is not translated. */
export function isOfVersion4({ type, toolInvocation, reasoning, text }: Fields): boolean {
  if (type === 'reasoning') return typeof reasoning === 'string' && text === undefined;
  return (
    type === 'tool-invocation' && typeof toolInvocation === 'object' && toolInvocation !== null
  );
}

/** Translates reasoning or a tool invocation. */
export function fromVersion4({
  type,
  toolInvocation,
  reasoning,
  details,
}: Fields): Fields & { type: string } {
  if (type === 'reasoning') {
    const texts = Array.isArray(details)
      ? details.map((detail: Fields | null) => detail?.['text'] ?? '')
      : [];
    return { type, text: reasoning || texts.join('') };
  }
  const { state, args: input, result: output, ...call } = { ...(toolInvocation as Fields) };
  return { type: 'dynamic-tool', ...call, state: TOOL_STATES.get(state) ?? state, input, output };
}
