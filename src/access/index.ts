/**
 * Credentials and rights: keys, JWTs, tokens of the cluster, shares of tenants, and the audit
 * trail. Knows neither HTTP nor storage.
 */
export { AuditLog } from './audit.ts';
export type { AuditLine } from './audit-line.ts';
export { auditProblem } from './audit-file.ts';
export type { Caller as AuditCaller } from './audit-quota.ts';
export { Authenticator } from './authenticator.ts';
export { ANY_TENANT, inTenant, isOperator, NOBODY } from './grant.ts';
export type { Grant } from './grant.ts';
export { jwtWarnings } from './jwt.ts';
export { Shares } from './time-shares.ts';
export type { Lane } from './time-shares.ts';
export { TOKEN_BODY } from './tokens.ts';
