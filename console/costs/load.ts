/** Reads the window in which the tools of a conversation are measured. */
import { FastpacaError } from 'client/errors.ts';
import type { Costs, Window } from 'client/types.ts';
import { call, contextPath } from '../api.ts';
import type { Explanation } from '../window/rows.ts';
import { toolUseOf, type ToolUse } from './tools.ts';

/** In the window of the largest of `calls`, else in the newest. Null if it is not available. */
export async function loadTools(
  id: string,
  calls: Costs['calls'],
  signal: AbortSignal,
): Promise<ToolUse | null> {
  const path = `${contextPath(id)}/context`;
  // The newest window may just have been cut.
  const at = calls.toSorted((a, b) => a.input_tokens - b.input_tokens).at(-1)?.version;
  try {
    const { version, messages } = await call<Window>(path, {
      query: { at_version: at, attachments: 'links' },
      signal,
    });
    // Only reports calibrate.
    if (at === undefined) return toolUseOf(id, messages, 1);
    const query = { at_version: version, explain: true, fold: true };
    const { arithmetic } = await call<Explanation>(path, { query, signal });
    return toolUseOf(id, messages, arithmetic.calibration);
  } catch (error) {
    // Versions with erased messages are not available.
    if (error instanceof FastpacaError && error.status === 400) return null;
    throw error;
  }
}
