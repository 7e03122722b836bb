/** People who sign in as in docs/access/sign-in.md. Each has a number and one conversation. */
import { SignJWT } from 'jose';
import { createClient } from '../../sdk/src/index.ts';

const KEY = 'the-key-of-the-backend';
const SECRET = 'the-secret-of-the-issuer-32-bytes';
const AUDIENCE = 'chat';
/** Conversations or connections that one process opens at a time. */
const AT_ONCE = 32;

/** Settings of the nodes. All limits keep their defaults. */
export const SIGN_IN = {
  FASTPACA_API_KEY: KEY,
  FASTPACA_JWT_SECRET: SECRET,
  FASTPACA_JWT_AUDIENCE: AUDIENCE,
  FASTPACA_JWT_CONTEXTS: '{sub}/*',
  FASTPACA_JWT_RIGHTS: 'read',
};

export const KINDS = ['stream', 'feed'] as const;
export type Kind = (typeof KINDS)[number];

export const userOf = (person: number): string => `user-${person}`;
export const chatOf = (person: number): string => `${userOf(person)}/chat`;
export const backendOf = (urls: readonly string[]) => createClient({ baseUrl: urls, apiKey: KEY });

/** The paths that her page opens, with her JWT. */
export async function pathsOf(person: number): Promise<Record<Kind, string>> {
  const token = await new SignJWT({ sub: userOf(person), aud: AUDIENCE })
    .setProtectedHeader({ alg: 'HS256' })
    .setExpirationTime('1d')
    .sign(Buffer.from(SECRET));
  const chat = encodeURIComponent(chatOf(person));
  return {
    stream: `/v1/contexts/${chat}/stream?cursor=0&access_token=${token}`,
    feed: `/v1/changes?user=${userOf(person)}&access_token=${token}`,
  };
}

/** Calls `work` for each item, a few at a time. */
export async function inTurns<T>(items: readonly T[], work: (item: T) => Promise<unknown>) {
  const waiting = items.values();
  const takeTurns = async (): Promise<void> => {
    for (const item of waiting) await work(item);
  };
  await Promise.all(Array.from({ length: AT_ONCE }, takeTurns));
}
