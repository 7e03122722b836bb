/** Thread of threads.ts. It keeps nothing from one task to the next. */
import { Encodings, type SharedTable } from '../ingest/index.ts';
import { serveRequests } from '../base/threads.ts';
import { piecesToEmbed } from './embedded-pieces.ts';
import { searchForWindow } from './passage-text.ts';
import { readAnswer, recallAnswer, type Budget } from './passages.ts';
import { findInSlice } from './snippets.ts';

const encodings = new Encodings();

function withBudget<Input, Answer>(answer: (input: Input, budget: Budget) => Answer) {
  return (input: Input & { readonly table: SharedTable; readonly budgetTokens: number }) => {
    const encoding = encodings.add(input.table);
    return answer(input, { tokens: input.budgetTokens, count: (text) => encoding.count(text) });
  };
}

const tasks = {
  find: findInSlice,
  piecesToEmbed,
  recall: withBudget(recallAnswer),
  read: withBudget(readAnswer),
  inWindow: withBudget(searchForWindow),
};

export type Tasks = typeof tasks;
export interface Task {
  readonly name: keyof Tasks;
  readonly input: unknown;
}

serveRequests(async ({ name, input }: Task) => ({
  value: tasks[name](input as never),
  transfer: [],
}));
