/** Looks for a word in the answers of all routes that read, in Postgres and in a node's files. */
import assert from 'node:assert/strict';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { zstdDecompressSync } from 'node:zlib';
import { groupOf } from '../../../src/base/context-id.ts';
import { postMcp, toolCall } from '../../support/mcp.ts';
import { patientCall, type Site } from './site.ts';

/** A stream has no end. It replays the past at once. */
const STREAM_MS = 1500;
const PAST_WINDOWS = 8;

export interface Sought {
  readonly word: string;
  /** The name of the application, with which the ids of all its conversations begin. */
  readonly app: string;
  readonly headers: Record<string, string>;
  /** Each conversation that has existed, with the seqs that had the word and its last version. */
  readonly contexts: ReadonlyMap<string, { seqs: readonly number[]; version: number }>;
  readonly responseIds: readonly string[];
}

/** The queries with which a route says most. Any other route is read without a query. */
function queriesOf(path: string, { app, contexts }: Sought, id: string): string[] {
  const { seqs = [], version = 0 } = contexts.get(id) ?? {};
  const search = [`q=card&prefix=${app}-`];
  const versions = Array.from(
    { length: PAST_WINDOWS },
    (_, i) => `full=true&at_version=${Math.ceil((version * (i + 1)) / PAST_WINDOWS)}`,
  );
  const queries: Record<string, string[]> = {
    '/v1/contexts': [`prefix=${app}-&include=preview`, `prefix=${app}-&include=last_message`],
    '/v1/changes': [`cursor=0&prefix=${app}-`],
    '/v1/search': search,
    '/v1/search/recent': search,
    '/v1/recall': search,
    '/v1/recall/read': seqs.map((seq) => `id=${id}&prefix=${app}-&from_seq=${seq}`),
    '/v1/contexts/{id}/messages': ['include=all&limit=1000', 'include=branches&limit=1000'],
    '/v1/contexts/{id}/find': ['q=card'],
    '/v1/contexts/{id}/stream': ['cursor=0&drafts=true'],
    '/v1/contexts/{id}/context': ['for=openai', 'for=anthropic', 'explain=true', ...versions],
  };
  return queries[path] ?? [''];
}

function urlsOf(path: string, sought: Sought, id: string): string[] {
  const values: Record<string, readonly (string | number)[]> = {
    id: [id],
    app: [sought.app],
    group: [groupOf(id)],
    message: [...(sought.contexts.get(id)?.seqs ?? []), 'planted'],
    item: ['planted'],
    draft: ['planted', 'latest'],
    response: sought.responseIds,
    // The listing of calls has all their words.
    call: sought.responseIds,
    model: [],
    sha256: [],
  };
  let paths = [path];
  for (const [braces, name = ''] of path.matchAll(/\{(\w+)\}/g)) {
    const all = values[name] ?? assert.fail(`give values for ${braces} of ${path}`);
    paths = paths.flatMap((each) => all.map((value) => each.replace(braces, String(value))));
  }
  return paths.flatMap((each) => queriesOf(path, sought, id).map((query) => `${each}?${query}`));
}

async function read(url: string, given: Record<string, string>): Promise<string> {
  if (!url.includes('/stream?')) return (await patientCall(url, 'GET', undefined, given)).text;
  const { body } = await fetch(url, { headers: { ...given, accept: 'text/event-stream' } });
  let text = '';
  const sink = new WritableStream({ write: (chunk) => void (text += Buffer.from(chunk)) });
  await body?.pipeTo(sink, { signal: AbortSignal.timeout(STREAM_MS) }).catch(() => undefined);
  return text;
}

/** The routes that read, at a time when no story writes. */
export interface Routes {
  readonly paths: readonly string[];
  /** By headers and URL. Routes about the whole node are the same for all stories. */
  readonly answers: Map<string, Promise<string>>;
}

export async function readingRoutes({ node }: Site): Promise<Routes> {
  const { paths } = JSON.parse((await patientCall(`${node.url}/openapi.json`)).text);
  return { paths: Object.keys(paths).filter((path) => 'get' in paths[path]), answers: new Map() };
}

export async function routesWith(
  { node }: Site,
  { paths, answers }: Routes,
  sought: Sought,
): Promise<string[]> {
  const { contexts, headers } = sought;
  const urls = new Set(
    paths.flatMap((path) => [...contexts.keys()].flatMap((id) => urlsOf(path, sought, id))),
  );
  const found: string[] = [];
  for (const url of urls) {
    const key = JSON.stringify([headers, url]);
    const text = await answers.getOrInsertComputed(key, () => read(node.url + url, headers));
    if (text.includes(sought.word)) found.push(url);
  }
  const recall = toolCall('recall', { q: 'card' });
  const { text } = await postMcp(`${node.url}/mcp?prefix=${sought.app}-`, recall, sought.headers);
  return text.includes(sought.word) ? [...found, '/mcp'] : found;
}

/** All that the store keeps, by the name of each table of Postgres and each file of the node. */
export async function readStorage({ node, postgres }: Site): Promise<Map<string, Buffer>> {
  const contents = new Map<string, Buffer>();
  const tables = "SELECT tablename AS name FROM pg_tables WHERE schemaname = 'public'";
  for (const { name } of await postgres.query(tables)) {
    const rows = await postgres.query(`SELECT * FROM ${name}`);
    const values = rows.flatMap(Object.values).map((value) => {
      if (!Buffer.isBuffer(value)) return Buffer.from(JSON.stringify(value));
      return name === 'fastpaca_image_pages' ? zstdDecompressSync(value) : value;
    });
    contents.set(`table ${name}`, Buffer.concat(values));
  }
  for (const file of await readdir(node.dir, { recursive: true, withFileTypes: true })) {
    if (!file.isFile()) continue;
    // A compaction may have deleted it since.
    const bytes = await readFile(join(file.parentPath, file.name)).catch(() => Buffer.alloc(0));
    contents.set(`file ${file.name}`, bytes);
  }
  return contents.set('file of the log', Buffer.from(await node.log()));
}

export function placesWith(storage: ReadonlyMap<string, Buffer>, word: string): string[] {
  return [...storage].filter(([, bytes]) => bytes.includes(word)).map(([place]) => place);
}
