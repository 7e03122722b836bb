/**
 * Results of tools with `toModelOutput`. The stored part has what the model sees, so that budgets,
 * summaries and searches go by that. The output for the page is in the message's metadata.
 */
import type { ToolResultPart, ToolSet, UIMessage } from 'ai';
import { toBase64 } from '../../client/blobs.ts';

/** Metadata field with the tools' own outputs, by call. Pages never see it. */
export const OUTPUTS = 'fastpaca_outputs';

export type ModelOutput = ToolResultPart['output'];
type Parts = UIMessage['parts'];

/** A tool part with its result. */
export interface ResultPart {
  readonly type: string;
  readonly toolName?: string;
  readonly toolCallId: string;
  readonly input: unknown;
  readonly output: unknown;
  /** `output` is a ModelOutput, or the text that a window shows in its place. */
  readonly isModelOutput?: true;
}

export function isResult<P extends object>(part: P): part is P & ResultPart {
  return 'toolCallId' in part && 'state' in part && part.state === 'output-available';
}

export function toolNameOf({ type, toolName }: ResultPart): string {
  return toolName ?? type.slice('tool-'.length);
}

/** Undefined if the tool has no `toModelOutput`. */
export async function modelOutputOf(
  part: ResultPart,
  tools: ToolSet | undefined,
): Promise<ModelOutput | undefined> {
  const { toolCallId, input, output } = part;
  return tools?.[toolNameOf(part)]?.toModelOutput?.({ toolCallId, input, output });
}

/** The parts as they are stored, and the value of the field OUTPUTS if they need one. */
export async function splitOutputs(
  given: Parts,
  tools: ToolSet | undefined,
): Promise<{ readonly parts: Parts; readonly outputs?: object }> {
  const keyOf = keys();
  const outputs: [string, unknown][] = [];
  const parts: object[] = [];
  for (const part of given) {
    // A conversion that throws must not lose the answer. The next request repeats and reports it.
    const shown = isResult(part) && (await modelOutputOf(part, tools).catch(() => undefined));
    if (shown && isResult(part)) {
      outputs.push([keyOf(part), part.output]);
      parts.push({ ...part, output: asJson(shown), isModelOutput: true });
    } else parts.push(part);
  }
  if (outputs.length === 0) return { parts: given };
  return { parts: parts as Parts, outputs: Object.fromEntries(outputs) };
}

/** Reverses `splitOutputs`. */
export function joinOutputs(parts: Parts, outputs: unknown): Parts {
  const keyOf = keys();
  const own = new Map(Object.entries(outputs ?? {}));
  return parts.map((part) => {
    if (!isResult(part) || part.isModelOutput !== true) return part;
    const { isModelOutput: _, output: __, ...call } = part;
    const key = keyOf(part);
    return own.has(key) ? { ...call, output: own.get(key) } : call;
  }) as Parts;
}

/** Some providers give each call of an answer the same id. */
function keys(): (part: ResultPart) => string {
  const counts = new Map<string, number>();
  return ({ toolCallId }) => {
    const count = counts.get(toolCallId) ?? 0;
    counts.set(toolCallId, count + 1);
    return count === 0 ? toolCallId : `${toolCallId} ${count}`;
  };
}

/** Base64 in place of bytes. */
function asJson(output: ModelOutput): unknown {
  if (output.type !== 'content') return output;
  const value = output.value.map((item) => {
    if (item.type !== 'file' || item.data.type !== 'data') return item;
    const { data } = item.data;
    const given = data instanceof ArrayBuffer ? new Uint8Array(data) : data;
    const text = typeof given === 'string' ? given : toBase64(given);
    return { ...item, data: { type: 'data', data: text } };
  });
  return { ...output, value };
}

/** The `output` of a part with `isModelOutput`, as the AI SDK takes it. */
export function storedOutput(stored: unknown): ModelOutput {
  if (typeof stored === 'string') return { type: 'text', value: stored };
  const output = stored as ModelOutput | null;
  // A note stands in place of an output that was too large to store.
  if (output?.type === undefined) return { type: 'text', value: JSON.stringify(stored ?? null) };
  if (output.type !== 'content') return output;
  const value = output.value.map((item) =>
    item.type === 'file' && item.data.type === 'url'
      ? { ...item, data: { ...item.data, url: new URL(item.data.url) } }
      : item,
  );
  return { ...output, value };
}
