/**
 * Keeps the steps of a tool loop within the budget. Before a step that may not fit, the answer so
 * far is saved as a checkpoint, and the step gets the store's window. Other steps cost no request.
 */
import type { ModelMessage, PrepareStepFunction, ToolSet, UIMessageChunk } from 'ai';
import type { ProviderWindow } from '../../client/types.ts';
import { sortedJson } from '../history.ts';
import type { Prompt } from './cache-marks.ts';

type Prepare = PrepareStepFunction<ToolSet>;
type Step = Parameters<Prepare>[0];

interface Loop {
  /** The window of the first step. */
  readonly window: ProviderWindow;
  /** The answer so far. Call `onChunk` when it has grown. */
  readonly chunks: readonly UIMessageChunk[];
  /** Saves `chunks`. Null: there is no new window, and the step keeps its messages. */
  readonly checkpoint: () => Promise<ProviderWindow | null>;
  readonly promptOf: (window: ProviderWindow) => Promise<Prompt>;
  /** The application's own. */
  readonly prepareStep: Prepare | undefined;
}

export function watchLoop({ window, chunks, checkpoint, promptOf, prepareStep: own }: Loop) {
  /** Response messages that `window` accounts for. */
  let savedCount = 0;
  /** The messages of `window`, after a checkpoint. */
  let saved: readonly ModelMessage[] | undefined;
  let hasOwnMessages = false;
  let wake = (): void => undefined;

  async function refit(step: Step): Promise<Partial<Pick<Step, 'messages' | 'instructions'>>> {
    const added = step.responseMessages.slice(savedCount);
    if (surelyFits(window, added)) return {};
    while (!hasAllBefore(step, chunks)) await new Promise<void>((resolve) => (wake = resolve));
    const next = await checkpoint();
    if (next === null) return {};
    const { messages, instructions } = await promptOf(next);
    // Instructions that the application's prepareStep has set stay as long as they can.
    const isSame = JSON.stringify(next.system) === JSON.stringify(window.system);
    // So do its messages.
    const uncut = [...(saved ?? step.initialMessages), ...added];
    const keepsOwn = hasOwnMessages && contentOf(messages) === contentOf(uncut);
    [window, saved, savedCount] = [next, messages, step.responseMessages.length];
    // The chunks of these come only after this call.
    const steering = step.experimental_steeringMessages ?? [];
    return {
      ...(!keepsOwn && { messages: [...messages, ...steering] }),
      ...(!isSame && { instructions }),
    };
  }

  const prepareStep: Prepare = async (step) => {
    const fitted = await refit(step);
    const given = await own?.({ ...step, ...fitted });
    const instructions = given?.instructions ?? given?.system ?? fitted.instructions;
    hasOwnMessages ||= given?.messages !== undefined;
    const messages = given?.messages ?? fitted.messages;
    return { ...given, ...(messages && { messages }), ...(instructions && { instructions }) };
  };
  return { prepareStep, onChunk: () => wake() };
}

/** Without options, which have the cache marks. */
function contentOf(messages: readonly ModelMessage[]): string {
  const parts = messages.flatMap<object>(({ content }) =>
    typeof content === 'string' ? { type: 'text', text: content } : content,
  );
  return sortedJson(parts.map((part) => ({ ...part, providerOptions: undefined })));
}

/** A token has at least one byte. Only the store knows the size of a file in a result. */
function surelyFits(window: ProviderWindow, added: readonly object[]): boolean {
  if (added.length === 0) return true;
  const json = JSON.stringify(added);
  const room = Number(window['token_budget']) - Number(window['used_tokens']);
  return new TextEncoder().encode(json).length <= room && !/"type":"(file|image)/.test(json);
}

/** The SDK prepares a step while chunks of the step before, or of approved tools, are under way. */
function hasAllBefore({ stepNumber, responseMessages }: Step, chunks: readonly UIMessageChunk[]) {
  if (stepNumber > 0)
    return chunks.filter(({ type }) => type === 'finish-step').length >= stepNumber;
  const ended = chunks.flatMap((chunk) => {
    const isPreliminary = 'preliminary' in chunk && chunk.preliminary;
    return 'toolCallId' in chunk && !isPreliminary ? [chunk.toolCallId] : [];
  });
  const results = responseMessages.flatMap((each) => (each.role === 'tool' ? each.content : []));
  return results.every((part) => part.type !== 'tool-result' || ended.includes(part.toolCallId));
}
