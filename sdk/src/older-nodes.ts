/** Calls with fields that the nodes of an earlier release refuse. */
import { FastpacaError } from './errors.ts';

/** Calls `send` with the fields, and again without each one that the node refuses. */
export async function withOptional<F extends object, T>(
  fields: F,
  send: (fields: Partial<F>) => Promise<T>,
): Promise<T> {
  try {
    return await send(fields);
  } catch (error) {
    const name = error instanceof FastpacaError ? error.path : null;
    if (name === null || !Object.hasOwn(fields, name)) throw error;
    const rest = Object.entries(fields).filter(([other]) => other !== name);
    return withOptional(Object.fromEntries(rest) as F, send);
  }
}
