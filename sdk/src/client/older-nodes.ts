/** Calls with fields that the nodes of an earlier release refuse. */
import { FastpacaError } from './errors.ts';

/** Calls `send` with one optional field, and again without it if the node refuses it. */
export async function withOptional<F extends object, T>(
  field: F,
  send: (field: Partial<F>) => Promise<T>,
): Promise<T> {
  try {
    return await send(field);
  } catch (error) {
    const name = error instanceof FastpacaError ? error.path : null;
    if (name === null || !Object.hasOwn(field, name)) throw error;
    return send({});
  }
}
