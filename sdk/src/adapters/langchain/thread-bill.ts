/**
 * Reports the model calls in the state of LangGraph's threads, each once. A graph writes the same
 * answer many times: as a task's output, in each checkpoint, and as a subgraph's output.
 */
import type { Context } from '../../client/context.ts';
import { hasCode } from '../../client/errors.ts';
import { hashOf, KeyedQueue } from '../contexts.ts';
import { UsageReporter, type UsageOptions } from '../usage.ts';
import { answersIn, callOf, type Answer } from './model-calls.ts';

export class ThreadBill {
  readonly #options: UsageOptions;
  /** The `usage_metadata` of known answers. A message's copy has the same object. */
  readonly #known = new WeakSet<object>();
  readonly #queue = new KeyedQueue();

  constructor(options: UsageOptions) {
    this.#options = options;
  }

  /** The answers in a value that were in none before. For input and stored values, drop them. */
  take(value: unknown): Answer[] {
    if (this.#options.reportUsage === false) return [];
    return answersIn(value).filter(({ usage_metadata: usage }) => {
      return !this.#known.has(usage) && this.#known.add(usage);
    });
  }

  report(context: Context, answers: readonly Answer[]): void {
    for (const answer of answers) {
      const sending = this.#queue.run(context.id, () => send(context, answer)).catch(console.error);
      this.#options.waitUntil?.(sending);
    }
  }

  /** Runs a task after the thread's reports. */
  after<T>(context: Context, task: () => Promise<T>): Promise<T> {
    return this.#queue.run(context.id, task);
  }
}

/** A receipt in the thread keeps a deep copy of the answer from being billed, in any process. */
async function send(context: Context, answer: Answer): Promise<void> {
  const call = callOf(answer);
  // Some providers repeat their ids.
  const id = await hashOf(`${answer.id ?? Math.random()} ${call.inputTokens} ${call.outputTokens}`);
  try {
    const { version } = await context.append({ id, role: 'call', content: '', token_count: 0 });
    const reporter = new UsageReporter(context, { version });
    reporter.add(call);
    await reporter.settled();
  } catch (error) {
    if (!hasCode(error, 'message_exists')) throw error;
  }
}
