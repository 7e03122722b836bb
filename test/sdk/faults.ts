/** Nothing is lost or repeated when answers get lost, and when the node is killed under appends, a stream and a draft. */
import type { Client, Frame } from '../../sdk/src/index.ts';
import { all, matches, rejects, textOf, until, user, type Cases, type Given } from './cases.ts';

const chunksOf = (frame: Frame): readonly unknown[] => (frame.type === 'draft' ? frame.chunks : []);

/** Loses the answers for which `isLost` holds: the node has applied the call. */
function losing({ sdk, url, key }: Given, isLost: (attempt: number) => boolean): { client: Client; attempts: () => number } {
  let attempts = 0;
  const lossy: typeof fetch = async (to, init) => {
    const answer = await fetch(to, init);
    if (isLost(attempts++)) throw new TypeError('fetch failed');
    return answer;
  };
  return { client: sdk.createClient({ baseUrl: url, apiKey: key, fetch: lossy }), attempts: () => attempts };
}

export const faults: Cases = {
  'the client repeats writes whose answer was lost, without a trace': async (given) => {
    const { client: lossy, attempts } = losing(given, (attempt) => attempt % 2 === 0);
    const chat = lossy.context(given.context('lost').id);
    for (const text of ['a', 'b', 'c']) await chat.append(user(text));
    matches((await chat.rewind(2, [user('d')])).version, 5);
    matches((await chat.remove(1)).version, 6);
    const { claim } = await chat.claim();
    // It was applied, but after the compaction of another worker the answer would be the same.
    await rejects(chat.compact([user('summary')], { claim }), { code: 'conflict', outcome: 'unknown' });
    await using draft = chat.draft();
    for (let i = 0; i < 5; i++) await draft.add(i);
    await draft.finish({ role: 'assistant', content: 'e' });
    matches((await all(chat.messages())).map(textOf), ['b', 'd', 'e']);
    matches(attempts() >= 18, true, 'attempts');
  },

  'the client sends a write that cannot be repeated only once, and says that its outcome is unknown': async (given) => {
    const { id } = given.context('once');
    await given.context('once').append(user('a'));
    const { client: lossy, attempts } = losing(given, () => true);
    await rejects(lossy.context(id).compact([user('summary')]), { code: 'unreachable', outcome: 'unknown' });
    matches(attempts(), 1);
  },

  'the client goes on with the next address while a node is down': async ({ sdk, context, url, key, closed }) => {
    const chat = context('several');
    for (const baseUrl of [[closed, url], [url, closed]]) {
      const several = sdk.createClient({ baseUrl, apiKey: key });
      for (let i = 0; i < 5; i++) await several.context(chat.id).append(user('a'));
    }
    matches((await chat.info()).message_count, 10);
  },

  'a stream shows what changed while it was disconnected, and ends the drafts that it had begun': async ({ sdk, context, url, key }) => {
    const connections: AbortController[] = [];
    let reconnect = (): void => undefined;
    const gate = new Promise<void>((resolve) => (reconnect = resolve));
    const breaking: typeof fetch = async (url, init) => {
      if (connections.length > 0) await gate;
      const connection = new AbortController();
      connections.push(connection);
      return await fetch(url, { ...init, signal: AbortSignal.any([connection.signal, ...(init?.signal == null ? [] : [init.signal])]) });
    };
    const chat = context('broken');
    await chat.append(user('one'));
    const draft = chat.draft();
    await draft.add('a', 'b');
    // Waits until they are stored.
    await draft.open();
    const frames = sdk.createClient({ baseUrl: url, apiKey: key, fetch: breaking }).context(chat.id).stream({ cursor: 0, drafts: true });
    const types: string[] = [];
    const read = async (count: number): Promise<void> => {
      while (types.length < count) types.push((await frames.next()).value?.type ?? '');
    };
    await read(3);
    matches(types.toSorted(), ['context', 'draft', 'message']);
    connections[0]?.abort();
    await draft.finish({ role: 'assistant', content: 'two' });
    reconnect();
    await read(6);
    matches(types.slice(3), ['message', 'context', 'draft_ended']);
    matches(connections.length, 2);
    await frames.return();
  },

  'appends, streams and drafts go on when the node is killed and restarted': async ({ client, context, restart }) => {
    const chat = context('killed');
    const sent: string[] = [];
    const seen: Frame[] = [];
    const chunks: unknown[] = [];
    let wasKilled = false;
    await chat.append(user('first'));
    const draft = await chat.draft('answer', { ttl_seconds: 600 }).open();
    const writing = (async () => {
      for (let i = 0; !wasKilled || sent.length < 60; i++) {
        await chat.append(user(`m${i}`));
        sent.push(`m${i}`);
        await draft.add(i);
      }
    })();
    const streaming = (async () => {
      for await (const frame of chat.stream({ cursor: 1, drafts: true })) seen.push(frame);
    })();
    const following = (async () => {
      for await (const chunk of chat.draft('answer').stream()) chunks.push(chunk);
    })();
    await until('some appends', () => sent.length >= 20 && seen.length >= 20 && chunks.length >= 10);
    await restart();
    wasKilled = true;
    await writing;
    // A stream that reconnects after the end of its draft finds only the message, and after a deletion nothing.
    await until('all chunks', () => chunks.length === sent.length && seen.flatMap(chunksOf).length === sent.length);
    await draft.finish({ role: 'assistant', content: 'last' });
    await until('the last message', () => seen.some(({ type }) => type === 'draft_ended'));
    await client.deleteContext(chat.id);
    await Promise.all([streaming, following]);

    const texts = ['first', ...sent, 'last'];
    matches((await all(chat.messages())).map(textOf), texts);
    matches(seen.flatMap((frame) => (frame.type === 'message' ? [textOf(frame.message)] : [])), texts.slice(1));
    matches(chunks, sent.map((_, i) => i));
    matches(seen.flatMap(chunksOf), chunks);
    matches(seen.filter(({ type }) => type === 'draft_ended').length, 1);
  },
};
