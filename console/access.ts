/** The rights of this tab's key, from GET /v1/access, and what they allow. The node enforces them. */
import { effect, signal } from '@preact/signals';
import type { Access } from 'client/types.ts';
import { coversContext, coversPattern, hasRight, scopeWithin } from '../src/base/rights.ts';
import type { CallNeeds, Right } from '../src/base/rights.ts';
import { call, explain, isKeyWanted, refusals } from './api.ts';
import { apiKey } from './key.ts';
import { poll } from './ui.ts';

/** A page that makes no calls notices a revoked key after this time. */
const CHECK_MS = 15_000;
/** The clocks of browser and node may disagree about an expiry. */
const CHECK_MS_MIN = 1000;
const NOTHING = { rights: [], contexts: [] };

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
    return isKeyWanted.value ? undefined : poll(check, 0);
  });
}

/** Returns the time until the next check. */
async function check(aborted: AbortSignal): Promise<number> {
  try {
    const found = await call<Access>('/access', { signal: aborted });
    const isNew = JSON.stringify(found) !== JSON.stringify(access.value);
    if (isNew && !aborted.aborted) access.value = found;
  } catch (error) {
    if (!aborted.aborted) accessError.value = explain(error);
  }
  const left = Date.parse(access.value?.expires_at ?? '') - Date.now();
  return left < CHECK_MS ? Math.max(left, CHECK_MS_MIN) : CHECK_MS;
}

export function may(right: Right): boolean {
  return hasRight(access.value ?? NOTHING, right);
}

export function isOperator(): boolean {
  return access.value?.operator === true;
}

/** Whether the key acts in the tenant that each call names. */
export function choosesTenant(): boolean {
  return isOperator() || access.value?.tenant === '*';
}

export function readsAll(): boolean {
  return may('read') && coversPattern(access.value ?? NOTHING, '*');
}

export function covers(id: string): boolean {
  return coversContext(access.value ?? NOTHING, id);
}

export function scopeOf(asked: string): ReturnType<typeof scopeWithin> {
  return scopeWithin(access.value ?? NOTHING, asked);
}

/** Whether the key may make a call of the API for some context. */
export function mayCall({ 'x-needs': needs }: { readonly 'x-needs'?: CallNeeds }): boolean {
  const has: Record<CallNeeds['on'], boolean> = {
    caller: true,
    context: true,
    prefix: needs?.rights.includes('read') === true || scopeOf('').prefixes.length > 0,
    tenant: coversPattern(access.value ?? NOTHING, '*'),
    key: access.value?.via === 'key' || access.value?.via === 'open',
    cluster: isOperator(),
  };
  return needs === undefined || (has[needs.on] && needs.rights.every(may));
}
