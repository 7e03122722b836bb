/** All cases, and how runtimes without node:test run them. */
import { calls } from './calls.ts';
import { given, type Place, type Sdk } from './cases.ts';
import { faults } from './faults.ts';

export const cases = { ...calls, ...faults };

/** Ends with the first failure. */
export async function runAll(sdk: Sdk, place: Place): Promise<void> {
  for (const [name, run] of Object.entries(cases)) {
    await run(given(sdk, place)).catch((cause: unknown) => {
      throw new Error(`${name}: ${cause instanceof Error ? `${cause.message} ${cause.stack}` : String(cause)}`);
    });
  }
}
