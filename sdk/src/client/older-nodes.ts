/** Nodes of an earlier release: fields that they refuse, and their rights. */
import { FastpacaError } from './errors.ts';
import type { Access as NodeAccess } from './types.ts';

export interface Access extends Omit<NodeAccess, 'via'> {
  /** `unknown`: the node has neither rights nor tenants. */
  readonly via: NodeAccess['via'] | 'unknown';
}

/** In place of the answer of a node without GET /v1/access. */
export const OLDER_NODE: Access = {
  via: 'unknown',
  name: null,
  tenant: null,
  contexts: ['*'],
  rights: ['read', 'write', 'admin'],
  operator: true,
  expires_at: null,
  limits: {},
};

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
