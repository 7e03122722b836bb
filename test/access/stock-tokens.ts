/**
 * Claims of tokens as providers issue them by default, after each one's reference of claims. Names
 * in capitals are the placeholders of the table in docs/access/sign-in.md.
 */
interface Stock {
  readonly person: Readonly<Record<string, unknown>>;
  /** The prefix of the person's contexts, and the tenant if the table has one. */
  readonly gets: readonly [prefix: string, tenant?: string];
  /** The claim that names the application. */
  readonly audience: string;
  /** Of the grant `client_credentials`. */
  readonly machine?: object;
}

const UUID = '7d8ca528-4931-4254-9273-ea5ee853f271';
const OTHER = 'b9419818-09af-49c2-b0c3-653adc1f376e';
const auth0 = { iss: 'https://DOMAIN/', azp: 'a1B2' };
const keycloak = { aud: 'account', typ: 'Bearer', azp: 'web', acr: '1', email_verified: false };
const cognito = { token_use: 'access', auth_time: 1_700_000_000, client_id: 'CLIENT_ID' };
const entra = { aud: 'CLIENT_ID', azp: OTHER, oid: UUID, tid: OTHER, ver: '2.0' };

export const STOCK: Readonly<Record<string, Stock>> = {
  Auth0: {
    person: {
      ...auth0,
      sub: 'auth0|17',
      aud: ['API_IDENTIFIER', 'https://DOMAIN/userinfo'],
      scope: 'openid profile email',
      org_id: 'org_9ybsU1dN2dKfDkBi',
    },
    gets: ['auth0|17/', 'org_9ybsU1dN2dKfDkBi'],
    audience: 'aud',
    machine: { ...auth0, sub: 'a1B2@clients', gty: 'client-credentials' },
  },
  Clerk: {
    person: {
      sub: 'user_2x',
      azp: 'https://YOUR_SITE',
      sid: 'sess_2x',
      fva: [7, -1],
      v: 2,
      o: { id: 'org_2x', rol: 'admin', slg: 'acme' },
    },
    gets: ['user_2x/', 'org_2x'],
    audience: 'azp',
  },
  Supabase: {
    person: {
      sub: UUID,
      aud: 'authenticated',
      role: 'authenticated',
      email: 'ada@example.com',
      amr: [{ method: 'password', timestamp: 1_700_000_000 }],
      session_id: OTHER,
      user_metadata: { contexts: '*', scope: 'admin' },
    },
    gets: [`${UUID}/`],
    audience: 'aud',
  },
  Firebase: {
    person: {
      sub: 'tR4kXw9',
      user_id: 'tR4kXw9',
      aud: 'PROJECT_ID',
      auth_time: 1_700_000_000,
      firebase: { identities: {}, sign_in_provider: 'anonymous', tenant: 'acme-k3x9p' },
    },
    gets: ['tR4kXw9/', 'acme-k3x9p'],
    audience: 'aud',
  },
  Keycloak: {
    person: { ...keycloak, sub: UUID, sid: OTHER, scope: 'profile email', preferred_username: 'a' },
    gets: [`${UUID}/`],
    audience: 'aud',
    machine: {
      ...keycloak,
      sub: UUID,
      scope: 'profile email',
      clientHost: '10.0.3.7',
      client_id: 'web',
      preferred_username: 'service-account-web',
    },
  },
  Cognito: {
    person: { ...cognito, sub: UUID, scope: 'aws.cognito.signin.user.admin', username: 'ada' },
    gets: [`${UUID}/`],
    audience: 'client_id',
    machine: { ...cognito, sub: 'CLIENT_ID' },
  },
  'Entra ID': {
    person: { ...entra, sub: '-HKZpfaHy_eOouYl', scp: 'chat', preferred_username: 'ada@a.example' },
    gets: [`${UUID}/`, OTHER],
    audience: 'aud',
    machine: { ...entra, sub: UUID, roles: ['read'] },
  },
};
