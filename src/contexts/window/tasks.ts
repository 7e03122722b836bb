/**
 * Tasks: the user's messages, which a cut keeps after their answers and results have left.
 *
 * Each message of the user is a task, from the last one before the first answer on. Its content is
 * never examined, because an agent's output in the user's role cannot be told from an order.
 */

/** Of the budget that the system prompt and the first messages leave. */
export const TASKS_SHARE = 0.25;
/** A newest task of this size stays however small the room is. */
const SHORT_TOKENS = 100;

/** The tokens up to which a task stays beyond the room, in place of all earlier ones. */
export function loneTaskMax(room: number): number {
  return Math.max(SHORT_TOKENS, 2 * room);
}

/**
 * Queue of the tasks that a cut still has. A later task may withdraw an earlier one, so a task
 * leaves only with all earlier ones. Windows and requests both drop their tasks through this.
 */
export class TaskQueue {
  readonly #tasks: readonly number[];
  readonly #indexes: ReadonlyMap<number, number>;
  #head = 0;

  /** `tasks`: the caller's numbers for them, oldest first. */
  constructor(tasks: readonly number[]) {
    this.#tasks = tasks;
    this.#indexes = new Map(tasks.map((task, index) => [task, index]));
  }

  /** Removes a task, and returns the earlier ones that must leave with it. None for any other number. */
  remove(task: number): number[] {
    const index = this.#indexes.get(task) ?? -1;
    if (index < this.#head) return [];
    const earlier = this.#tasks.slice(this.#head, index);
    this.#head = index + 1;
    return earlier;
  }
}
