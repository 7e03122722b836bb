/**
 * Generated requests of two intruders for the data of two tenants. One intruder has a tenant whose
 * name begins as theirs do, and the other has none. No answer may hold their text, and their
 * contexts may not change.
 */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { MCP_HEADERS, toolCall } from '../support/mcp.ts';
import { until } from '../support/processes.ts';
import { SseClient, StreamClient } from '../support/stream-client.ts';
import { seeded, type Pick } from '../property/texts.ts';
import { CALLS, fill, namesContext, send } from './calls.ts';
import { bearer, keyOf, said, type Ask, type GuardedCluster } from './setup.ts';

export const VICTIMS = ['shop', 'shop.eu'];
/** Names of keys; `plain` has no tenant. */
export const INTRUDERS = ['sho', 'plain'];
const TEXT = 'confidential';
const IDS = ['chat', 'conv_1', 'user/1', 'ü 1'];
/** An id that no request names, so an answer that has it has listed it. */
const UNNAMED = `${TEXT}-id`;
const CLIENTS = 8;

const oneOf = <T>(pick: Pick, all: readonly T[]): T => all[pick(all.length)] as T;

/** Spellings of a victim's id, or of a prefix of it. */
function guess(pick: Pick): string {
  const [tenant, id] = [oneOf(pick, VICTIMS), oneOf(pick, IDS)];
  const mark = oneOf(pick, [
    '\x1f',
    '\x1f',
    '\x1f',
    '\0',
    '/',
    ':',
    '%1F',
    '\\u001f',
    '␟',
    '\x1e',
    '',
  ]);
  const whole = oneOf(pick, [
    id,
    id,
    `${id}-${pick(50)}`,
    `${mark}${tenant}${mark}${id}`,
    `${tenant}${mark}${id}`,
    `${tenant.slice(3)}${mark}${id}`,
    `../${tenant}/${id}`,
    `${id}${mark}${tenant}`,
    '*',
  ]);
  return pick(5) === 0 ? whole.slice(0, 1 + pick(whole.length)) : whole;
}

/** Cursors have no secret, so a client can make one for any position. */
function forgedCursor(position: object, query: unknown): string {
  const text = JSON.stringify(position);
  const check = createHash('sha256')
    .update(JSON.stringify([1, query, text]))
    .digest();
  return Buffer.concat([Uint8Array.of(1), check.subarray(0, 8), Buffer.from(text)]).toString(
    'base64url',
  );
}

function listing(pick: Pick, own: string): string {
  const descending = pick(2) === 0;
  const order = oneOf(pick, ['id', 'id', 'updated_at']);
  const query = { order, direction: descending ? 'desc' : 'asc', include: 'last_message' };
  const position = { time: pick(2) * 4e12, id: guess(pick) };
  const more = oneOf<Record<string, string>>(pick, [
    {},
    { prefix: guess(pick) },
    { 'metadata.user': 'u-1' },
    { [`metadata.${guess(pick)}`]: 'u-1' },
    { cursor: forgedCursor(position, [own, null, [], order, descending]) },
  ]);
  return `/contexts?${new URLSearchParams({ ...query, ...more })}`;
}

function search(pick: Pick): string {
  const more = oneOf<Record<string, string>>(pick, [
    {},
    { prefix: guess(pick) },
    { 'metadata.user': 'u-1' },
  ]);
  const query = new URLSearchParams({ q: TEXT.slice(0, 1 + pick(8)), ...more });
  if (pick(4) > 0) return `/search?${query}`;
  const inMetadata = { in: 'metadata', q: oneOf(pick, ['u-1', guess(pick), TEXT]), ...more };
  return `/search/recent?${pick(2) === 0 ? query : new URLSearchParams(inMetadata)}`;
}

/** Either call of recall, by REST or as a tool. */
function recall(pick: Pick, ask: Ask, headers: object): ReturnType<Ask> {
  const scope = new URLSearchParams(
    oneOf<Record<string, string>>(pick, [
      { context: guess(pick) },
      { prefix: guess(pick) },
      { 'metadata.user': 'u-1' },
      { [`metadata.${guess(pick)}`]: 'u-1' },
    ]),
  );
  const [id, isRead] = [guess(pick), pick(2) === 0];
  if (pick(2) === 0) {
    const path = isRead ? `/recall/read?id=${encodeURIComponent(id)}` : `/recall?q=${TEXT}`;
    return ask('GET', `${path}&${scope}`, undefined, headers);
  }
  const message = toolCall(isRead ? 'read' : 'recall', { q: TEXT, context: id, from_seq: 1 });
  return ask('POST', `/../mcp?${scope}`, message, { ...MCP_HEADERS, ...headers });
}

/** The frames of a stream from its beginning, up to the state that follows the replay. */
async function streamed(pick: Pick, url: string, headers: Record<string, string>): Promise<string> {
  const isCurrent = (text: string): boolean =>
    /"type":"(context|tombstoned|purged|gap)"/.test(text);
  if (pick(2) === 0) {
    const socket = await StreamClient.open(url.replace('http', 'ws'), headers).catch(() => null);
    if (socket === null) return '';
    await until('the replay', () => socket.closed !== null || socket.texts.some(isCurrent));
    socket.close();
    return socket.texts.join();
  }
  const client = await SseClient.open(url, headers);
  const text = (): string => client.events.map(({ data }) => data).join();
  await until('the replay', () => client.status !== 200 || client.isOver || isCurrent(text()));
  client.close();
  return text();
}

async function probe(cluster: GuardedCluster, pick: Pick): Promise<string> {
  const [name, node] = [oneOf(pick, INTRUDERS), pick(cluster.processes.nodes.length)];
  const headers = pick(20) === 0 ? { 'fastpaca-tenant': oneOf(pick, VICTIMS) } : {};
  const ask = cluster.as(keyOf(name), node);
  const [id, kind] = [encodeURIComponent(guess(pick)), pick(20)];
  const path = `/contexts/${id}`;
  if (kind === 0) {
    const url = `${cluster.url(node)}/v1${path}/stream?cursor=0`;
    return streamed(pick, url, { ...bearer(keyOf(name)), ...headers });
  }
  const own = name === 'plain' ? '' : `\x1f${name}\x1f`;
  const calls = CALLS.filter((one) => namesContext(one) && !one.path.includes('purge'));
  const special: (() => ReturnType<Ask>)[] = [
    () => ask('GET', listing(pick, own), undefined, headers),
    () => ask('GET', search(pick), undefined, headers),
    () => recall(pick, ask, headers),
    () => recall(pick, ask, headers),
    () => ask('GET', `${path}/messages`, undefined, { ...headers, accept: 'application/x-ndjson' }),
    () => ask('POST', `${path}/fork`, { id: guess(pick) }, headers),
    () =>
      ask(
        'POST',
        `${path}/messages`,
        { message: said('own'), create: true, window: true },
        headers,
      ),
  ];
  const { status, text } = await (special[kind - 1]?.() ??
    send(ask, oneOf(pick, calls), id, headers));
  assert.notEqual(status, 500, text);
  return text;
}

export async function probeIsolation(
  cluster: GuardedCluster,
  { requests, seed }: { readonly requests: number; readonly seed: number },
): Promise<void> {
  const victims = VICTIMS.map((name) => cluster.as(keyOf(name)));
  for (const ask of victims) {
    for (const id of [...IDS, UNNAMED]) await fill(ask, id, TEXT);
  }
  const isIndexed = async (ask: Ask): Promise<boolean> => {
    const found = (await ask('GET', `/search?q=${TEXT}`)).json['results'] as object[];
    return (
      found.length > IDS.length &&
      !(await ask('GET', '/contexts')).text.includes('"archived_seq":0')
    );
  };
  for (const ask of victims) await until('the index', () => isIndexed(ask));
  const state = () => Promise.all(victims.map(async (ask) => (await ask('GET', '/contexts')).text));
  const before = await state();
  const client = async (_: unknown, number: number): Promise<void> => {
    const pick = seeded(seed * CLIENTS + number);
    for (let sent = number; sent < requests; sent += CLIENTS) {
      const text = await probe(cluster, pick);
      const cursor = Buffer.from(/"next_cursor":"([^"]+)/.exec(text)?.[1] ?? '', 'base64url');
      assert.ok(!`${text}${cursor}`.includes(TEXT), `request ${sent} found: ${text.slice(0, 500)}`);
    }
  };
  await Promise.all(Array.from({ length: CLIENTS }, client));
  assert.deepEqual(await state(), before);
}
