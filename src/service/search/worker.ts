/** Thread of scan.ts. It keeps the pieces of a recall from its first slice to its answer. */
import { Encodings, type SharedTable } from '../../ingest/index.ts';
import { serveRequests } from '../../base/threads.ts';
import type { Slice } from './lines.ts';
import { Corpus } from './recall/corpus.ts';
import { readAnswer, recallAnswer, type ReadOn, type Searched } from './recall/passages.ts';
import { findInSlice } from './snippets.ts';

interface Counted {
  readonly table: SharedTable;
  readonly budgetTokens: number;
}

interface Batch extends Pick<Slice, 'range'> {
  readonly recall: number;
  readonly slices: readonly { readonly context: string; readonly lines: Uint8Array }[];
}

const encodings = new Encodings();
const corpora = new Map<number, Corpus>();

function corpusOf(recall: number): Corpus {
  const corpus = corpora.get(recall);
  if (corpus === undefined) throw new Error('the thread was restarted during a recall');
  return corpus;
}

function budgetOf({ table, budgetTokens }: Counted) {
  const encoding = encodings.add(table);
  return { tokens: budgetTokens, count: (text: string) => encoding.count(text) };
}

const tasks = {
  find: findInSlice,
  open: ({ recall, question }: { recall: number; question: string }): void => {
    corpora.set(recall, new Corpus(question));
  },
  add: ({ recall, range, slices }: Batch): void => {
    for (const { context, lines } of slices) corpusOf(recall).add(context, { lines, range });
  },
  answer: (input: Counted & Searched & { recall: number }): string =>
    recallAnswer(corpusOf(input.recall), input, budgetOf(input)),
  close: (recall: number): boolean => corpora.delete(recall),
  read: (input: Counted & ReadOn): string => readAnswer(input, budgetOf(input)),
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
