/** Names of tenants. test/tidy/tenant-names.test.ts holds the copies in other languages to it. */

export const TENANT_PATTERN = '[A-Za-z0-9][A-Za-z0-9_.:@|-]{0,63}';
const TENANT_NAME = new RegExp(`^${TENANT_PATTERN}$`);
/** The names that `isTenantName` accepts, to follow "must be" in a message. */
export const TENANT_NAMES = '1 to 64 letters, digits or "._:@|-", starting with a letter or digit';

export function isTenantName(name: string): boolean {
  return TENANT_NAME.test(name);
}
