/** Table of scenarios. Each measures all combinations of its axes, which options can replace. */
import type { Program } from './applications/process.ts';
import { CLIENT_SUBJECTS, TURN_SUBJECTS, type Subject } from './applications/subjects.ts';

export interface Axes {
  /** Messages in each conversation before the load. */
  readonly messagesEach: readonly number[];
  readonly contexts: readonly number[];
  readonly clients: readonly number[];
}

export type Point = Readonly<Record<keyof Axes, number>> & { readonly label: string };

export interface Scenario {
  readonly name: string;
  readonly title: string;
  /** The store's application. */
  readonly program: Program;
  readonly nodes: number;
  readonly axes: Axes;
  /** Subjects that run beside the store, unless --against names others. */
  readonly others: readonly Subject[];
}

export const SCENARIOS: readonly Scenario[] = [
  {
    name: 'turns',
    title: 'Turns: the window, a question, an answer with a tool call',
    program: 'turns',
    nodes: 3,
    axes: { messagesEach: [20, 200, 2000], contexts: [200], clients: [32] },
    others: TURN_SUBJECTS,
  },
  {
    name: 'client',
    title: 'Appends through the JavaScript client',
    program: 'appends',
    nodes: 3,
    axes: { messagesEach: [0], contexts: [1000], clients: [1, 64, 256] },
    others: CLIENT_SUBJECTS,
  },
  {
    name: 'append',
    title: 'Appends on raw sockets, spread over the nodes',
    program: 'http-appends',
    nodes: 3,
    axes: { messagesEach: [0], contexts: [1000], clients: [1, 16, 64, 256] },
    others: [],
  },
  {
    name: 'window',
    title: 'Window reads on raw sockets',
    program: 'http-windows',
    nodes: 1,
    axes: { messagesEach: [50, 400], contexts: [200], clients: [64] },
    others: [],
  },
];

function counted(value: number, noun: string): string {
  return `${value.toLocaleString('en')} ${noun}${value === 1 ? '' : 's'}`;
}

/** All combinations, each labelled by the axes that vary. If none varies, by its clients. */
export function pointsOf(axes: Axes): Point[] {
  const point = (messagesEach: number, contexts: number, clients: number): Point => {
    const words = [
      ...(axes.messagesEach.length > 1 ? [`${counted(messagesEach, 'message')} each`] : []),
      ...(axes.contexts.length > 1 ? [counted(contexts, 'context')] : []),
    ];
    if (axes.clients.length > 1 || words.length === 0) words.push(counted(clients, 'client'));
    return { messagesEach, contexts, clients, label: words.join(', ') };
  };
  return axes.messagesEach.flatMap((length) =>
    axes.contexts.flatMap((count) => axes.clients.map((clients) => point(length, count, clients))),
  );
}
