/** Plays one conversation into a context, and counts the facts that its windows have. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Context, NewMessage } from '../../sdk/src/index.ts';
import { textOf, valuesIn, type Fact, type Said } from './facts.ts';

const POLL_MS = 20;
/** Asks for no value. */
const LAST_WORDS = 'Thanks.';

export interface Story {
  readonly messages: readonly Said[];
  readonly facts: readonly Fact[];
}

export interface Kept {
  /** In the window of a last message that asks for nothing. */
  readonly unasked: number;
  /** In the window of their own question. */
  readonly asked: number;
}

/** `waitMs`: for each summary, or null if the policy writes none. Throws if none comes in time. */
export async function play(chat: Context, story: Story, waitMs: number | null): Promise<Kept> {
  const awaitSummary = async (): Promise<void> => {
    if (waitMs !== null) await summarised(chat, waitMs);
  };
  for (const { role, parts } of story.messages) {
    await chat.append({ role, parts } as NewMessage);
    await awaitSummary();
  }
  // Each question takes the place of the last, so that the conversation does not grow.
  const windowFor = async (content: string): Promise<Set<string>> => {
    await chat.append({ id: 'question', role: 'user', content }, { upsert: true });
    await awaitSummary();
    const { messages } = await chat.window({ attachments: 'links' });
    return new Set(messages.map(textOf).flatMap(valuesIn));
  };
  const last = await windowFor(LAST_WORDS);
  const unasked = story.facts.filter(({ value }) => last.has(value)).length;
  let asked = 0;
  for (const { value, question } of story.facts) {
    if ((await windowFor(question)).has(value)) asked++;
  }
  return { unasked, asked };
}

/** `needs_compaction` would not do: it stays true while one large step fills the window. */
async function isOwed(chat: Context): Promise<boolean> {
  const { left_out: runs = [] } = await chat.explain();
  return runs.some(({ state, rule }) => state === 'dropped' && rule !== 'budget');
}

async function summarised(chat: Context, waitMs: number): Promise<void> {
  const deadline = performance.now() + waitMs;
  while (await isOwed(chat)) {
    if (performance.now() > deadline) throw new Error(`No summary came in ${waitMs / 1000} s.`);
    await sleep(POLL_MS);
  }
}
