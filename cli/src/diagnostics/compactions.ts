/** The compactions of a conversation, for the command line and the console. */
import type { components } from '../../../sdk/src/client/api.ts';
import type { Client } from '../../../sdk/src/client/client.ts';
import { contextPath } from '../../../sdk/src/client/context.ts';

export type Compaction = components['schemas']['Compaction'];
type Page = { readonly compactions: Compaction[]; readonly next_cursor: string | null };

/** All of them, in their order. */
export async function loadCompactions(client: Client, id: string, signal?: AbortSignal) {
  const all: Compaction[] = [];
  const path = `${contextPath(id)}/compactions`;
  for (let cursor: string | null | undefined; cursor !== null;) {
    const page: Page = await client.request({ path, query: { limit: 1000, cursor }, signal });
    all.push(...page.compactions);
    cursor = page.next_cursor;
  }
  return all;
}
