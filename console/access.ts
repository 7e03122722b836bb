/** The rights of this tab's key, from GET /v1/access, and what they allow. The node enforces them. */
import { effect, signal } from '@preact/signals';
import { FastpacaError } from 'client/errors.ts';
import type { Access as NodeAccess } from 'client/types.ts';
import { call, explain, isKeyWanted, refusals } from './api.ts';
import { apiKey } from './key.ts';

/** A page that makes no calls notices a revoked key after this time. */
const CHECK_MS = 15_000;
/** The clocks of browser and node may disagree about an expiry. */
const CHECK_MS_MIN = 1000;
/** Calls that need only the right `append`. */
const APPENDING = /^PUT \/v1\/contexts\/[^/]+$|^POST .*\/(messages|items|usage)$|\/drafts(\/|$)/;

type Right = NodeAccess['rights'][number];

export interface Access extends Omit<NodeAccess, 'via' | 'limits'> {
  /** `unknown`: the node has neither rights nor tenants. */
  readonly via: NodeAccess['via'] | 'unknown';
}

const OLDER_NODE: Access = {
  via: 'unknown',
  name: null,
  tenant: null,
  contexts: ['*'],
  rights: ['read', 'write', 'admin'],
  operator: true,
  expires_at: null,
};

/** Null until the node has accepted the key. It stays when the node refuses the key later. */
export const access = signal<Access | null>(null);
/** Why the last check failed. */
export const accessError = signal<string | null>(null);

/** Reads the rights for each new key, after each refusal, at the expiry, and now and then. */
export function watchAccess(): void {
  apiKey.subscribe(() => {
    access.value = null;
    accessError.value = null;
    isKeyWanted.value = false;
  });
  effect(() => {
    void [apiKey.value, refusals.value];
    if (isKeyWanted.value) return undefined;
    const controller = new AbortController();
    let timer = setTimeout(async function run() {
      await check(controller.signal);
      if (controller.signal.aborted) return;
      const left = Date.parse(access.value?.expires_at ?? '') - Date.now();
      timer = setTimeout(run, left < CHECK_MS ? Math.max(left, CHECK_MS_MIN) : CHECK_MS);
    });
    return () => {
      controller.abort();
      clearTimeout(timer);
    };
  });
}

async function check(aborted: AbortSignal): Promise<void> {
  try {
    const found = await call<Access>('/access', { signal: aborted }).catch((error: unknown) => {
      if (error instanceof FastpacaError && error.status === 404) return OLDER_NODE;
      throw error;
    });
    if (aborted.aborted || JSON.stringify(found) === JSON.stringify(access.value)) return;
    access.value = found;
  } catch (error) {
    if (!aborted.aborted) accessError.value = explain(error);
  }
}

export function may(right: Right): boolean {
  const rights = access.value?.rights ?? [];
  return rights.includes(right) || (right === 'append' && rights.includes('write'));
}

export function isOperator(): boolean {
  return access.value?.operator === true;
}

/** Whether the key acts in the tenant that each call names. */
export function choosesTenant(): boolean {
  return isOperator() || access.value?.tenant === '*';
}

export function covers(id: string): boolean {
  const { prefixes, ids } = scopeOf('');
  return ids.includes(id) || prefixes.some((prefix) => id.startsWith(prefix));
}

/** The key's contexts that begin with `asked`, each once. A listing takes one prefix, and no ids. */
export function scopeOf(asked: string): { prefixes: string[]; ids: string[] } {
  const patterns = [...new Set(access.value?.contexts)];
  const own = patterns.filter((one) => one.endsWith('*')).map((one) => one.slice(0, -1));
  if (own.some((prefix) => asked.startsWith(prefix))) return { prefixes: [asked], ids: [] };
  const isOutermost = (text: string, self?: string): boolean =>
    text.startsWith(asked) && !own.some((other) => other !== self && text.startsWith(other));
  return {
    prefixes: own.filter((prefix) => isOutermost(prefix, prefix)),
    ids: patterns.filter((id) => !id.endsWith('*') && isOutermost(id)),
  };
}

/** Whether the key may make a call of the API for some context. Follows src/http/hooks/rights.ts. */
export function mayCall({ method, path }: { method: string; path: string }): boolean {
  if (!path.startsWith('/v1/') || path === '/v1/access') return true;
  if (path.startsWith('/v1/cluster')) {
    return isOperator() && (!path.endsWith('/backup') || may('read'));
  }
  if (path.startsWith('/v1/tenants/')) return may('admin') && scopeOf('').prefixes.includes('');
  if (path === '/v1/tokens') {
    return ['key', 'open'].includes(access.value?.via ?? '') && (may('read') || may('append'));
  }
  if (path === '/v1/contexts' || path.startsWith('/v1/search')) {
    return may(method === 'GET' ? 'read' : 'write') && scopeOf('').prefixes.length > 0;
  }
  if (path === '/v1/conversations') {
    return (
      may('append') &&
      scopeOf(access.value?.contexts.length === 1 ? '' : 'conv_').prefixes.length > 0
    );
  }
  if (path.endsWith('/fork')) return may('read') && may('write');
  if (method === 'GET') return may('read');
  return may(APPENDING.test(`${method} ${path}`) ? 'append' : 'write');
}
