/** Writes of a person that begin before her erasure, and end after it. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { text as readText } from 'node:stream/consumers';
import { bearer, OPERATOR } from '../../access/setup.ts';
import { delta, endChat, say, type Seen } from '../../support/model/index.ts';
import type { Conversation } from './rules.ts';
import { textOf, type Site } from './site.ts';
import { append, create, modelRequest, openDraft, question } from './writes.ts';

/** Ends the write, after the erasure. */
type Finish = () => Promise<unknown>;

/** Another person's conversation in which she has written. */
export async function openRoom(site: Site): Promise<Conversation> {
  const room = await create({ site, person: site.pick(site.people.slice(1)) });
  await append({ site, person: site.ada }, room);
  return room;
}

function wordOfAda(site: Site, to: Conversation, kind: string): string {
  const marker = site.marker(kind);
  to.add(marker, site.ada);
  return marker;
}

async function holdBody(site: Site, to: Conversation): Promise<Finish> {
  const body = JSON.stringify({ create: true, message: question(wordOfAda(site, to, 'held')) });
  const headers = { ...bearer(OPERATOR), ...(await site.as(site.ada)) };
  const held = request(`${site.pick(site.urls)}/v1/contexts/${to.id}/messages`, {
    method: 'POST',
    headers: {
      ...headers,
      'content-type': 'application/json',
      // A body of unknown length counts as large, and a node takes few of those at once.
      'content-length': body.length,
      expect: '100-continue',
    },
  });
  const answered = once(held, 'response') as Promise<[IncomingMessage]>;
  await once(held, 'continue');
  held.write(body.slice(0, -1));
  return async () => {
    held.end(body.slice(-1));
    const [response] = await answered;
    // A slow erasure outlasts the time for a request.
    if (response.statusCode !== 408) assert.match(await readText(response), /"reason":"erased"/);
  };
}

/** Sends one attempt of an append whose first was made now. */
export async function retriedAppend(site: Site, to: Conversation): Promise<Finish> {
  const marker = wordOfAda(site, to, 'retried');
  const headers = { ...(await site.as(site.ada)), 'idempotency-key': site.newId() };
  const body = { create: true, message: question(marker) };
  const began = performance.now();
  return () => {
    const age = { 'fastpaca-retry-age': String(Math.ceil(performance.now() - began)) };
    return site.send(`POST /contexts/${to.id}/messages`, body, { ...headers, ...age });
  };
}

/** The model has the question, and a stream has its first words. */
async function holdModel(site: Site, to: Conversation, base: string): Promise<Finish> {
  const [asked, answer] = [wordOfAda(site, to, 'call'), wordOfAda(site, to, 'callanswer')];
  const turns = [{ question: asked, answer }];
  const { promise: arrived, resolve } = Promise.withResolvers<Seen>();
  site.scripts.set(asked, resolve);
  const sent = await modelRequest({ site, person: site.ada }, { api: 'chat', base, turns });
  const answered = site.send(...sent).catch(() => null);
  const seen = (await Promise.race([arrived, answered.then(() => null)])) ?? assert.fail(base);
  const [, { stream }] = sent;
  if (stream) delta(seen, { role: 'assistant', content: textOf(answer) });
  return () => {
    if (stream) endChat(seen);
    else say(seen, textOf(answer));
    return answered;
  };
}

export async function beginLateWrites(site: Site): Promise<Finish[]> {
  const room = await openRoom(site);
  const applied = await retriedAppend(site, room);
  await applied();
  const finishes = [applied];
  for (const headers of [await site.as(site.ada), {}]) {
    const finish = await openDraft({ site, person: site.ada }, await openRoom(site), headers);
    finishes.push(() => site.send(...finish));
  }
  for (const to of [await openRoom(site), site.track(site.ada)])
    finishes.push(await holdModel(site, to, `/contexts/${to.id}`));
  finishes.push(await holdModel(site, site.track(site.ada), `/apps/${site.name}`));
  for (const to of [room, site.track(site.ada)])
    finishes.push(await retriedAppend(site, to), await holdBody(site, to));
  return finishes;
}
