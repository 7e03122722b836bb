/**
 * Stored ids. A context of a tenant is stored as U+001F, the tenant, U+001F and its id; one without
 * a tenant under its id alone. Clients' ids have no control characters, so no id can name a context
 * of another tenant, and each tenant is one range of keys, before all contexts without a tenant.
 */

const DELIMITER = '\x1f';

/** Prefixes an id, an id prefix or a metadata term with its tenant. `tenant` '' means none. */
export function storedId(tenant: string, id: string): string {
  return tenant === '' ? id : `${DELIMITER}${tenant}${DELIMITER}${id}`;
}

/** The tenant of a stored id; '' if it has none. */
export function tenantOf(stored: string): string {
  return stored.startsWith(DELIMITER) ? stored.slice(1, stored.indexOf(DELIMITER, 1)) : '';
}

/** The id as clients know it. */
export function plainId(stored: string): string {
  return stored.startsWith(DELIMITER) ? stored.slice(stored.indexOf(DELIMITER, 1) + 1) : stored;
}

/** The client's form of the id as a JSON string, for HTTP responses and error messages. */
export function quotedId(stored: string): string {
  return JSON.stringify(plainId(stored));
}

/** The metadata term that all contexts of a tenant have. */
export function tenantTerm(tenant: string): string {
  return storedId(tenant, '');
}
