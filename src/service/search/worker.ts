/** Thread of scan.ts. It keeps nothing from one task to the next. */
import { Encodings, type SharedTable } from '../../ingest/index.ts';
import { serveRequests } from '../../base/threads.ts';
import { readAnswer, recallAnswer, type Budget } from './recall/passages.ts';
import { findInSlice } from './snippets.ts';

const encodings = new Encodings();

function withBudget<Input>(answer: (input: Input, budget: Budget) => string) {
  return (input: Input & { readonly table: SharedTable; readonly budgetTokens: number }) => {
    const encoding = encodings.add(input.table);
    return answer(input, { tokens: input.budgetTokens, count: (text) => encoding.count(text) });
  };
}

const tasks = { find: findInSlice, recall: withBudget(recallAnswer), read: withBudget(readAnswer) };

export type Tasks = typeof tasks;
export interface Task {
  readonly name: keyof Tasks;
  readonly input: unknown;
}

serveRequests(async ({ name, input }: Task) => ({
  value: tasks[name](input as never),
  transfer: [],
}));
