/**
 * Reports the model calls in the state of LangGraph's threads, each once. A graph writes the same
 * answer many times: as a task's output, in each checkpoint, and as a subgraph's output.
 */
import type { Context } from '../../client/context.ts';
import { hasCode } from '../../client/errors.ts';
import type { CallOptions } from '../../client/types.ts';
import { hashOf } from '../contexts.ts';
import { ReportQueue } from '../reports.ts';
import { reportCall, type UsageOptions } from '../usage.ts';
import { answersIn, callOf, KnownAnswers, type Answer } from './model-calls.ts';

export class ThreadBill {
  readonly #options: UsageOptions;
  readonly #known = new KnownAnswers();
  readonly #queue = new ReportQueue();

  constructor(options: UsageOptions) {
    this.#options = options;
  }

  /** The answers in a value that were in none before. For input and stored values, drop them. */
  take(context: Context, value: unknown): Answer[] {
    if (this.#options.reportUsage === false) return [];
    return answersIn(value).filter((answer) => this.#known.add(context.id, answer));
  }

  report(context: Context, answers: readonly Answer[]): void {
    for (const answer of answers) {
      const sending = this.#queue
        .send(context, (limit) => send(context, answer, limit))
        .catch(console.error);
      this.#options.waitUntil?.(sending);
    }
  }

  /** Runs a task after the thread's reports. */
  after<T>(context: Context, task: () => Promise<T>): Promise<T> {
    return this.#queue.after(context, task);
  }
}

/** A receipt in the thread keeps a deep copy of the answer from being billed, in any process. */
async function send(context: Context, answer: Answer, limit: CallOptions): Promise<void> {
  const call = callOf(answer);
  // Some providers repeat their ids.
  const id = await hashOf(`${answer.id ?? Math.random()} ${call.inputTokens} ${call.outputTokens}`);
  try {
    const receipt = { id, role: 'call', content: '', token_count: 0 };
    const { version } = await context.append(receipt, limit);
    await reportCall(context, { ...call, version }, limit);
  } catch (error) {
    if (!hasCode(error, 'message_exists')) throw error;
  }
}
