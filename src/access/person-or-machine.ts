/** Tells JWTs of people who signed in from those of machines. No standard claim says which. */
import type { JWTPayload, JWTVerifyResult } from 'jose';

/** Of OpenID Connect, and Cognito's for a sign-in through its own API. */
const SCOPES = ['openid', 'profile', 'email', 'offline_access', 'aws.cognito.signin.user.admin'];
const SESSION = ['sid', 'session_id', 'session_state'];
const SIGN_IN = ['auth_time', 'amr', 'nonce', 'at_hash'];
const PROFILE = ['email', 'preferred_username', 'upn', 'username', 'given_name', 'phone_number'];
const ID_TOKEN = ['iss', 'sub', 'aud', 'iat'];
const PURPOSE = ['scope', 'scp', 'roles', 'permissions'];

export function isForPerson({ payload: claims, protectedHeader }: JWTVerifyResult): boolean {
  if (isForClient(claims)) return false;
  const scopes = [claims['scope'], claims['scp']].flat().join(' ').split(' ');
  if (SCOPES.some((scope) => scopes.includes(scope))) return true;
  if ([...SESSION, ...SIGN_IN, ...PROFILE].some((name) => name in claims)) return true;
  // RFC 9068 §2.2: the subject is the client, unless a person has authorized it.
  const isAccessToken = /^(application\/)?at\+jwt$/i.test(protectedHeader.typ ?? '');
  if (isAccessToken && claims.sub !== undefined && 'client_id' in claims) return true;
  // Delegated scopes of Entra ID and Okta.
  if ('scp' in claims && ('tid' in claims || 'uid' in claims)) return true;
  // An ID token may have nothing more. An access token says what it is for.
  if (ID_TOKEN.every((name) => name in claims) && !PURPOSE.some((name) => name in claims))
    return true;
  // Auth0 names a user CONNECTION|ID.
  return 'azp' in claims && String(claims.sub).includes('|');
}

/** Some issuers give a client the claims of a person: Cognito `auth_time`, Keycloak a profile. */
export function isForClient(claims: JWTPayload): boolean {
  const clients = [claims['client_id'], claims['azp'], claims['cid']].filter(Boolean).map(String);
  if (clients.some((id) => claims.sub === id || claims.sub === `${id}@clients`)) return true;
  if (claims['idtyp'] === 'app' || 'clientHost' in claims) return true;
  // A person can choose such a name, but then has a session.
  const isServiceAccount = String(claims['preferred_username']).startsWith('service-account-');
  return isServiceAccount && !SESSION.some((name) => name in claims);
}
