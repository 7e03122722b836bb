/** The note of a command that covers only the conversations without a tenant. */
import { FastpacaError, type TenantsPage } from '../../sdk/src/index.ts';
import { coversAll } from './access.ts';
import type { Session } from './connection.ts';
import { note } from './terminal.ts';

const NAMES_SHOWN = 3;
const UNKNOWN = 'conversations of tenants, if there are any, are left out';
const REMEDY = "pass --tenant NAME for one; 'fastpaca tenants' lists them with their costs";

/** Silent within a tenant, for a key of some conversations, and if the store has no tenants. */
export async function noteOtherTenants({ client, access }: Session): Promise<void> {
  if (access.tenant !== null || !coversAll(access)) return;
  if (!access.operator) {
    return note(`${UNKNOWN}: use each tenant's own key, or an operator's key and --tenant NAME`);
  }
  try {
    const query = { costs: false, limit: NAMES_SHOWN };
    const page = await client.request<TenantsPage>({ path: '/tenants', query, retries: 0 });
    const names = page.tenants.map(({ name }) => name);
    if (page.next_cursor !== null) names.push('…');
    if (names.length > 0) note(`tenants are left out (${names.join(', ')}): ${REMEDY}`);
  } catch (error) {
    // The command itself may still succeed, such as an erasure by a key that may not read.
    if (!(error instanceof FastpacaError)) throw error;
    note(`${UNKNOWN}: ${REMEDY}`);
  }
}
