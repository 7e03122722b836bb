/** Renders the turns of a window that keeps spellings: each passage as it was spelt, or translated. */
import type { Dialect } from '../../messages/dialects.ts';
import type { ProviderFormat, Rendering, Sent, Turn } from '../conversation.ts';
import { hasOutdated, isIntact } from './passages.ts';

/** `turns` are in their dialect. `sent`: as for ProviderFormat.render. */
export function renderSpelt(
  turns: readonly Turn[],
  { format, dialect }: { readonly format: ProviderFormat; readonly dialect: Dialect },
  sent: Sent,
): Rendering {
  const messages: string[] = [];
  const changed: number[] = [];
  let system: string | null = null;
  /** Turns to translate. A format joins the system text that opens a run of them. */
  const waiting: Turn[] = [];
  const add = (texts: readonly string[], isChanged: boolean): void => {
    for (const text of texts) {
      if (isChanged) changed.push(messages.length);
      messages.push(text);
    }
  };
  const translate = (): void => {
    if (waiting.length === 0) return;
    const rendering = format.render(waiting.splice(0), sent, dialect);
    system ??= rendering.system;
    add(rendering.messages, true);
  };
  for (const run of runsOf(turns)) {
    const passage = run[0]?.passage;
    const isOutdated = passage !== undefined && hasOutdated(passage);
    const isMendable = !isOutdated || format.speller?.omitsOutdated === true;
    if (passage === undefined || !isMendable || !isIntact(passage, run, dialect)) {
      waiting.push(...run);
      continue;
    }
    translate();
    const spelt = format.speller?.messagesOf(passage, sent, dialect) ?? null;
    if (spelt === null) waiting.push(...run);
    else add(spelt, passage.isShortened || isOutdated);
  }
  translate();
  return { system, messages, changed };
}

/** Runs of turns with the same passage. */
function runsOf(turns: readonly Turn[]): Turn[][] {
  const runs: Turn[][] = [];
  for (const turn of turns) {
    const last = runs.at(-1);
    if (last !== undefined && last[0]?.passage === turn.passage) last.push(turn);
    else runs.push([turn]);
  }
  return runs;
}
