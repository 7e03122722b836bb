/** Calls of the API with the key of this tab. */
import { computed, signal } from '@preact/signals';
import type { components } from 'client/api.ts';
import { createClient } from 'client/client.ts';
import { FastpacaError } from 'client/errors.ts';
import { Transport, type Call } from 'client/transport.ts';
import { apiKey } from './key.ts';
import { tenant } from './route.ts';

/** Whether the node refused the last call for its key. */
export const isKeyWanted = signal(false);
/** Counts refusals of `get`, after which the key is checked. */
export const refusals = signal(0);

const options = { baseUrl: new URL('..', document.baseURI).href, apiKey: () => apiKey.value, retries: 2 };
export const client = computed(() => createClient({ ...options, tenant: tenant.value || undefined }));
const transport = new Transport(options);

/** The answer to one call under /v1. Throws FastpacaError. */
export function call<T>(path: string, more: Omit<Call, 'path'> = {}): Promise<T> {
  // Within a tenant, an operator is none.
  return /^\/(access|cluster)/.test(path) ? transport.send<T>({ path, ...more }) : client.value.request<T>({ path, ...more });
}

/** The header of the chosen tenant, if a request to this URL needs one. */
export function tenantHeader(url: string): Record<string, string> {
  return tenant.value !== '' && /\/v1\/(contexts|conversations|search|tokens)\b/.test(url) ? { 'Fastpaca-Tenant': tenant.value } : {};
}

/** A GET with key and tenant, whose answer may be anything. Asks for the key if that is refused. */
export async function get(url: string, signal: AbortSignal | null = null): Promise<Response> {
  const answer = await fetch(url, { headers: { ...tenantHeader(url), ...(apiKey.value === '' ? {} : { authorization: `Bearer ${apiKey.value}` }) }, signal });
  // /metrics has a token of its own, so the check of the key decides.
  if (answer.status === 401 || answer.status === 403) refusals.value += 1;
  return answer;
}

/** Path of a conversation, for `call`. */
export function contextPath(id: string): string {
  return `/contexts/${encodeURIComponent(id)}`;
}

export type Compaction = components['schemas']['Compaction'];

/** All compactions of a conversation, in their order. */
export async function loadCompactions(id: string, signal: AbortSignal): Promise<readonly Compaction[]> {
  const all: Compaction[] = [];
  for (let cursor: string | null = ''; cursor !== null; ) {
    const page: { readonly compactions: readonly Compaction[]; readonly next_cursor: string | null } = await call(`${contextPath(id)}/compactions`, { query: { limit: 1000, cursor: cursor || null }, signal });
    all.push(...page.compactions);
    cursor = page.next_cursor;
  }
  return all;
}

/** The message of an error. Asks for the key if that is missing. */
export function explain(error: unknown): string {
  if (error instanceof FastpacaError && error.code === 'unauthorized') isKeyWanted.value = true;
  if (error instanceof FastpacaError && error.code === 'forbidden') return error.message.replace(/ GET \/v1\/access shows .*$/, '');
  if (error instanceof FastpacaError && error.code === 'unreachable') return 'This node does not answer. Check that it runs, or open the console of another one.';
  return error instanceof Error ? error.message : String(error);
}
