/** A real OpenID provider on loopback, and the browser's part of a sign-in. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { createServer } from 'node:http';
import { exportJWK, generateKeyPair } from 'jose';
import { Provider } from 'oidc-provider';
import { listen } from '../support/ports.ts';

export const STORE = 'https://store.example';
const CLIENT = { client_id: 'web', client_secret: 'secret' };
const CALLBACK = 'https://app.example/callback';

export async function startProvider() {
  const server = createServer();
  const url = `http://127.0.0.1:${await listen(server)}`;
  const { privateKey } = await generateKeyPair('RS256', { extractable: true });
  const grant_types = ['authorization_code', 'client_credentials'];
  const provider = new Provider(url, {
    clients: [{ ...CLIENT, redirect_uris: [CALLBACK], grant_types }],
    jwks: { keys: [await exportJWK(privateKey)] },
    features: {
      clientCredentials: { enabled: true },
      resourceIndicators: {
        getResourceServerInfo: () => ({ scope: 'read write', accessTokenFormat: 'jwt' }),
      },
    },
  });
  server.on('request', provider.callback());

  async function tokens(form: Record<string, string>): Promise<Record<string, string>> {
    const headers = {
      authorization: `Basic ${btoa(`${CLIENT.client_id}:${CLIENT.client_secret}`)}`,
    };
    const body = new URLSearchParams(form);
    const answer = await fetch(`${url}/token`, { method: 'POST', headers, body });
    assert.equal(answer.status, 200, await answer.clone().text());
    return answer.json() as Promise<Record<string, string>>;
  }

  async function signIn(login: string, resource = STORE) {
    const code_verifier = randomBytes(32).toString('base64url');
    const common = { redirect_uri: CALLBACK, resource };
    const query = new URLSearchParams({
      ...common,
      client_id: CLIENT.client_id,
      response_type: 'code',
      scope: 'openid read write',
      code_challenge: hash('sha256', code_verifier, 'base64url'),
      code_challenge_method: 'S256',
    });
    const code = await fillForms(new URL(`${url}/auth?${query}`), login);
    return tokens({ ...common, grant_type: 'authorization_code', code, code_verifier });
  }

  return {
    url,
    signIn,
    machine: () => tokens({ grant_type: 'client_credentials', scope: 'read', resource: STORE }),
    stop: () => server.close().closeAllConnections(),
  };
}

/** Follows redirects, and submits the forms for login and consent. Resolves to the code. */
async function fillForms(start: URL, login: string): Promise<string> {
  const cookies = new Map<string, string>();
  let [url, form] = [start, {} as RequestInit];
  while (url.origin === start.origin) {
    const headers = { cookie: [...cookies.values()].join('; ') };
    const answer = await fetch(url, { ...form, headers, redirect: 'manual' });
    assert.ok(answer.status < 400, await answer.clone().text());
    for (const cookie of answer.headers.getSetCookie()) {
      cookies.set(cookie.replace(/=.*/, ''), cookie.replace(/;.*/, ''));
    }
    const prompt = /name="prompt" value="(\w+)"/.exec(await answer.text())?.[1];
    const fields = { prompt: prompt ?? '', login, password: 'any' };
    form = prompt === undefined ? {} : { method: 'POST', body: new URLSearchParams(fields) };
    url = new URL(answer.headers.get('location') ?? url, url);
  }
  return url.searchParams.get('code') ?? assert.fail(url.href);
}
