/** Everything that a cluster shows or stores, as texts by their place. */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { constants, zstdDecompressSync } from 'node:zlib';
import { bearer, OPERATOR } from '../../access/setup.ts';
import type { PostgresServer } from '../../support/postgres/postgres.ts';
import type { ClusterProcesses } from '../../support/processes.ts';
import type { Site } from './site.ts';

export type Traces = Map<string, string>;

const ZSTD_MAGIC = Buffer.from('28b52ffd', 'hex');

/** With the content of its zstd frames: large commands in the log, and the pages of cold conversations. */
function unpacked(bytes: Buffer): string {
  let text = bytes.toString('latin1');
  for (let at = bytes.indexOf(ZSTD_MAGIC); at >= 0; at = bytes.indexOf(ZSTD_MAGIC, at + 1)) {
    try {
      const frame = zstdDecompressSync(bytes.subarray(at), { finishFlush: constants.ZSTD_e_flush });
      text += frame.toString('latin1');
    } catch {
      // Random bytes can look like the start of a frame.
    }
  }
  return text;
}

export async function filesOf(cluster: ClusterProcesses): Promise<Traces> {
  const traces: Traces = new Map();
  for (const { dir } of cluster.nodes) {
    for (const file of await readdir(dir, { recursive: true, withFileTypes: true })) {
      const path = join(file.parentPath, file.name);
      // A compaction may have deleted it meanwhile.
      if (file.isFile()) traces.set(path, unpacked(await readFile(path).catch(() => Buffer.of())));
    }
  }
  return traces;
}

export async function tablesOf(postgres: PostgresServer): Promise<Traces> {
  const traces: Traces = new Map();
  const sql = "SELECT tablename FROM pg_tables WHERE schemaname = 'public'";
  for (const { tablename } of await postgres.query(sql)) {
    const rows = await postgres.query(`SELECT t::text AS row FROM "${tablename}" t`);
    const text = rows.map(({ row }) => row).join('\n');
    const decode = (_all: string, hex: string) => unpacked(Buffer.from(hex, 'hex'));
    traces.set(`the table ${tablename}`, text.replaceAll(/\\x([0-9a-f]+)/g, decode));
  }
  return traces;
}

/** With the content of the files in the answer. */
async function read(site: Site, path: string): Promise<[string, string]> {
  const { text } = await site.send(`GET ${path}`);
  const decode = (_all: string, data: string) => Buffer.from(data, 'base64').toString('latin1');
  return [path, text.replaceAll(/base64,([\w+/=]+)/g, decode)];
}

/** The stream from its start, until it has caught up or ends. */
async function replay(site: Site, id: string): Promise<[string, string]> {
  const path = `/contexts/${id}/stream?cursor=0&drafts=true`;
  const headers = { ...bearer(OPERATOR), accept: 'text/event-stream' };
  const { body } = await fetch(`${site.urls[0]}/v1${path}`, { headers });
  let text = '';
  for await (const chunk of body ?? []) {
    text += Buffer.from(chunk).toString();
    if (/"type":"context"|^:.*\n\n$/m.test(text.slice(text.indexOf('data:')))) break;
  }
  return [path, text];
}

/** Its metadata, and all messages that were ever written in it and are not erased. */
export async function logOf(site: Site, id: string): Promise<string> {
  const [, context] = await read(site, `/contexts/${id}`);
  const [, messages] = await read(site, `/contexts/${id}/messages?include=all&limit=1000`);
  return context + messages;
}

export async function readsOf(site: Site, id: string): Promise<Traces> {
  const { json } = await site.ok(`GET /contexts/${id}`);
  const versions = Array.from({ length: Number(json['version']) }, (_, i) => i + 1);
  const paths = [
    '',
    '/messages?include=all&limit=1000',
    '/messages?include=branches&limit=1000',
    '/tail?limit=1000&consistency=stale',
    '/context?full=true',
    '/context?for=openai',
    '/context?explain=true',
    '/compactions',
    '/costs',
    '/drafts',
    '/find?q=parcel&limit=100',
    ...versions.map((version) => `/context?at_version=${version}`),
  ].map((path) => `/contexts/${id}${path}`);
  paths.push(`/conversations/${id}/items?limit=100`);
  return new Map(await Promise.all([replay(site, id), ...paths.map((path) => read(site, path))]));
}

/** Listings, search and recall. */
export async function searchesOf(site: Site): Promise<Traces> {
  const paths = [
    '/contexts?limit=1000&include=preview',
    '/contexts?limit=1000&include=last_message',
    '/costs?by=metadata.user_id',
    `/search?q=${site.name}&limit=1000`,
    `/search/recent?q=${site.name}&limit=1000`,
    ...[site.name, 'conv'].map(
      (prefix) => `/recall?q=parcel&prefix=${prefix}&budget_tokens=100000`,
    ),
  ];
  const traces: Traces = new Map();
  for (const path of paths) traces.set(path, (await site.ok(`GET ${path}`)).text);
  return traces;
}
