/** The procedure that is not a load: how soon nodes are back after a stop. */
import { runPrepare } from './load/run.ts';
import { onSubject } from './runner.ts';
import type { RunOptions } from './runner.ts';
import { fastpaca } from './subjects/fastpaca.ts';

/** One figure of one pass, of one node. */
export interface ProbeFigure {
  readonly scenario: 'restart';
  readonly what: string;
  readonly unit: 'ms';
  readonly run: number;
  readonly value: number;
}

export interface ProbeOptions extends RunOptions {
  readonly nodes: number;
  /** Messages that a restart finds on disk. */
  readonly messages: number;
}

const SETTINGS = '{"token_budget":1000000}';
const MESSAGE_BYTES = 440;
const MESSAGES_EACH = 1000;

/** Milliseconds until every node is ready again over many messages, after a clean stop and after a kill. */
export async function restart(run: number, options: ProbeOptions): Promise<ProbeFigure[]> {
  return onSubject(fastpaca(), options.nodes, options, async (running) => {
    const figures: ProbeFigure[] = [];
    const contexts = { prefix: 'restart', count: Math.max(1, Math.round(options.messages / MESSAGES_EACH)) };
    const endpoints = (await running.endpoints(contexts, 'spread')) ?? [];
    const messagesEach = Math.min(MESSAGES_EACH, options.messages);
    await runPrepare({ kind: 'prepare', endpoints, contexts, messagesEach, messageBytes: MESSAGE_BYTES, settings: SETTINGS }, (done, total) =>
      options.say(`restart, run ${run}: filling, ${Math.floor((done / total) * 100)}%`, true),
    );
    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      const ms = await running.restart?.(signal);
      if (ms === undefined) continue;
      figures.push({ scenario: 'restart', what: `ready with ${options.messages.toLocaleString('en')} messages after ${signal}`, unit: 'ms', run, value: ms });
      options.say(`restart after ${signal}, run ${run}: ${Math.round(ms)} ms`);
    }
    return figures;
  });
}
