/** Comparisons with the model. Only a conversation's writer may call those that take a client. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';
import { zstdDecompressSync } from 'node:zlib';
import { GROUP_COUNT } from '../../src/base/constants.ts';
import { storedId } from '../../src/contexts/index.ts';
import { call, type Answer } from '../support/processes.ts';
import type { Client } from './client.ts';
import { excusedRows } from './deleted-rows.ts';
import type { Event } from './journal.ts';
import { TAIL_KEEP } from './losses.ts';
import { textMarksIn, type Marker } from './markers.ts';
import { hasVersion, lineOf, linesOf, logOf, messagesIn, passagesIn, showsLog } from './model.ts';
import type { Conversation, State } from './model.ts';
import type { Site } from './site.ts';

const COUNTED = 'SELECT seq::text AS text FROM messages WHERE context_id = $1 AND seq <= $2';
const CURRENT = `SELECT convert_from(body, 'UTF8') AS text FROM messages
  WHERE context_id = $1 AND replaced_at_version IS NULL ORDER BY seq`;
const ALL_TEXTS = `SELECT encode(body, 'escape') || coalesce(parts::text, '') AS text FROM messages
  UNION ALL SELECT words::text FROM message_words`;
const IMAGE_PAGES = `SELECT encode(bytes, 'base64') AS text FROM fastpaca_image_pages`;
/** More than a node keeps, so that some tails need the archive. */
const TAIL_LIMIT = TAIL_KEEP + 4;

type Read = [Event, path: string, shows: (json: Answer['json'], state: State) => boolean];

const summaryIn = (json: Answer['json']): string[] =>
  textMarksIn(JSON.stringify(messagesIn(json).filter(({ seq }) => seq === undefined)));

/** The stand-in's summary lists its markers. They must be the current ones of its segment. */
function showsSummary(json: Answer['json'], { messages }: State): boolean {
  const segments = (json['segments'] ?? []) as { type: string; to_seq: number }[];
  const end = segments.find(({ type }) => type === 'summary')?.to_seq ?? 0;
  const covered = messages.filter(({ seq }) => seq <= end).map(({ marker }) => marker.text);
  // A piece may end within a message. The segment then ends before that message.
  const begun = messages.find(({ seq }) => seq === end + 1)?.marker.text;
  const shown = summaryIn(json).join();
  return shown === covered.join() || (begun !== undefined && shown === [...covered, begun].join());
}

/** Passages quote the current contents of their seqs: nothing that was erased, removed or edited. */
function showsPassages(json: Answer['json'], { messages }: State): boolean {
  const { parts = [], metadata } = passagesIn(json) ?? {};
  const current = (metadata?.fastpaca_recalled ?? []).map(
    (seq) => messages.find((entry) => entry.seq === seq)?.marker.text ?? 'gone',
  );
  return textMarksIn(JSON.stringify(parts)).join() === current.join();
}

export function readsOf({ id, path, state }: Conversation) {
  const word = state.messages[0]?.marker.text ?? 'nothing';
  const isContext: Read[2] = (json, then) =>
    hasVersion(then, json['version']) &&
    [json['status'], json['last_seq'], json['message_count']].join() ===
      [then.status, then.lastSeq, then.messages.length].join();
  // Without summaries, the choice of messages is not judged, only that each is current.
  const isWindow: Read[2] = (json, then) =>
    hasVersion(then, json['version']) &&
    showsPassages(json, then) &&
    (!then.hasSummaries || showsSummary(json, then)) &&
    messagesIn(json).every((one) => one.seq === undefined || linesOf(then).includes(lineOf(one)));
  // A tail has no version.
  const isTail: Read[2] = (json, then) =>
    'messages' in json &&
    messagesIn(json).map(lineOf).join() === linesOf(then).slice(-TAIL_LIMIT).join();
  const isRecall: Read[2] = ({ error, passages, searched }, then) => {
    if (then.status === 'tombstoned') return error === 'context_tombstoned';
    // On a slow machine, a recall may reach its time limit and say so.
    if (Object(searched).complete === false) return true;
    return JSON.stringify(passages)?.includes(word) === logOf(then).includes(word);
  };
  return {
    context: ['context read', path, isContext],
    log: ['log read', `${path}/messages?limit=1000&attachments=links`, showsLog],
    window: ['window read', `${path}/context?attachments=links`, isWindow],
    tail: ['tail read', `${path}/tail?limit=${TAIL_LIMIT}&attachments=links`, isTail],
    recall: ['recall', `/v1/recall?context=${id}&q=${word}`, isRecall],
  } satisfies Record<string, Read>;
}

export async function checkRead(
  client: Client,
  chat: Conversation,
  kind: 'context' | 'log' | 'window',
) {
  const [[event, path, shows], from] = [readsOf(chat)[kind], chat.floor];
  const answer = await client.send(['GET', path]);
  chat.judge(from, answer, (state) => shows(answer.json, state));
  client.journal.count(event);
  if (passagesIn(answer.json) !== undefined) client.journal.count('recalled passages');
  return answer.json;
}

/** Reads the context and checks its watermark. Returns whether its erasures are complete. */
export async function checkContext(client: Client, chat: Conversation): Promise<boolean> {
  const since = performance.now();
  const json = await checkRead(client, chat, 'context');
  const { erasing, archived_seq: archived = 0, trimmed_seq: trimmed = 0 } = json;
  if (!erasing) for (const { marker } of chat.erasing.splice(0)) marker.release(chat, false);
  const id = storedId(client.tenant, chat.id);
  const rows = await client.site.query(COUNTED, id, archived);
  if (rows === null) return !erasing;
  // `checkArchive` tells whether a row that the campaign has deleted must be back.
  const deleted = client.site.database.deletedIn(id).filter((seq) => seq <= Number(archived));
  const { size } = new Set([...rows.map(({ text }) => Number(text)), ...deleted]);
  const marks = `archived to ${archived}, trimmed to ${trimmed}, ${rows.length} rows in Postgres`;
  // A failover may take back what was archived, until its repair, but never what was trimmed.
  const promised = client.site.database.isWholeSince(since) ? archived : trimmed;
  const isBehind = Number(trimmed) <= size && Number(promised) <= size;
  assert.ok(isBehind, `watermark ahead of the archive: ${chat.name} is ${marks}`);
  if (rows.length > 0) client.journal.count('watermark');
  return !erasing;
}

export function awaitErasures(client: Client, chat: Conversation): Promise<void> {
  return client.journal.until(`the erasures of ${chat.name}`, () => checkContext(client, chat));
}

/** Waits until no summary is missing. Each current message is then in the window or its summary. */
export async function checkSummary(client: Client, chat: Conversation): Promise<void> {
  if (!chat.state.hasSummaries) return;
  const isCovered = async () => !(await checkRead(client, chat, 'context'))['needs_compaction'];
  await client.journal.until(`the summary of ${chat.name}`, isCovered);
  const json = await checkRead(client, chat, 'window');
  // After a rewind, a message may be in both.
  const shown = [...new Set(textMarksIn(JSON.stringify(messagesIn(json))))].join(' ');
  const current = chat.state.messages.map(({ marker }) => marker.text).join(' ');
  assert.ok(shown === current, `forgotten: ${chat.name} shows\n${shown}\nin place of\n${current}`);
  if (summaryIn(json).length > 0) client.journal.count('summary covers the rest');
}

export async function checkFile(client: Client, chat: Conversation, marker: Marker): Promise<void> {
  const isKept = chat.state.messages.some((entry) => entry.marker === marker);
  const path = `${chat.path}/attachments/${createHash('sha256').update(marker.file).digest('hex')}`;
  const { text } = await client.send(['GET', path], isKept ? 200 : 404);
  assert.ok(!isKept || text === new TextDecoder().decode(marker.file), `${path} has other bytes`);
  client.journal.count(isKept ? 'file read' : 'file gone');
}

export async function checkArchive(client: Client, chat: Conversation): Promise<void> {
  await client.journal.until(`Postgres to hold ${chat.name}, ${logOf(chat.state)}`, async () => {
    // This fails at once if the only copy of a message is wrong.
    await checkRead(client, chat, 'log');
    const id = storedId(client.tenant, chat.id);
    const rows = await client.site.query(CURRENT, id);
    const excused = await excusedRows(client.site, id);
    if (rows === null || excused === null) return false;
    const messages = chat.state.messages.filter(({ seq }) => !excused.includes(seq));
    const lines = rows.map(({ text }) => lineOf(JSON.parse(text)));
    return lines.join() === linesOf({ ...chat.state, messages }).join();
  });
  client.journal.count('archive equals log');
}

/** A node answers a stale read from its own replica, if it has one. */
export async function checkReplicas(client: Client, chat: Conversation): Promise<void> {
  const [[, path], log] = [readsOf(chat).log, logOf(chat.state)];
  for (const node of client.site.nodes) {
    await client.journal.until(`${node.name} to hold ${chat.name}, ${log}`, async () => {
      const answer = await client.ask(node, ['GET', `${path}&consistency=stale`]);
      return typeof answer !== 'boolean' && showsLog(answer.json, chat.state);
    });
    client.journal.count('replica equals log');
  }
}

/**
 * Waits until each leader has compared the state hashes of all its changed groups, a few each
 * second. A hash covers the whole log of its group. A difference then shows in the nodes' logs.
 */
export async function awaitComparisons({ nodes, journal }: Site): Promise<void> {
  const sweeps = nodes.map(async ({ url }) => {
    const comparisons = async (): Promise<number> => {
      const { text } = await call(`${url}/metrics`);
      return Number(/^fastpaca_state_comparisons_total (\d+)$/m.exec(text)?.[1] ?? assert.fail());
    };
    const first = await comparisons();
    let [before, now] = [-1, first];
    while (now > before && now - first < GROUP_COUNT) {
      await journal.sleep(3000);
      before = now;
      now = await comparisons();
    }
    return now;
  });
  const total = (await Promise.all(sweeps)).reduce((sum, count) => sum + count);
  assert.ok(total > 0, 'no leader has compared the hashes of its replicas');
  journal.counts.set('replica hashes compared', total);
}

/** Waits until the job `archive` is well on every node. */
export async function awaitArchiveJobs({ cluster, nodes, journal }: Site): Promise<void> {
  let jobs: { name: string; state: string }[] = [];
  const areWell = async (): Promise<boolean> => {
    const answer = await call(`${cluster.node(0).url}/v1/cluster/jobs`).catch(() => null);
    jobs = ((answer?.json['jobs'] ?? []) as typeof jobs).filter(({ name }) => name === 'archive');
    return jobs.filter(({ state }) => state === 'ok').length === nodes.length;
  };
  await journal.until('the job archive to be ok on all nodes', areWell, () => JSON.stringify(jobs));
  journal.count('job archive is ok');
}

/** Searches all files of all nodes, and Postgres with its images. The kept markers prove the search. */
export async function checkStorage({
  nodes,
  database,
  markers,
  journal,
  query,
}: Site): Promise<void> {
  const since = performance.now();
  for (const { dir } of nodes) {
    // A file or a whole disk may be deleted meanwhile.
    for (const name of await readdir(dir, { recursive: true }).catch(() => [])) {
      const bytes = await readFile(`${dir}/${name}`, 'latin1').catch(() => '');
      for (const { word, marker } of markers.find(bytes)) {
        const problem = `erased content on a disk: ${dir}/${name} has ${word}`;
        assert.ok(!marker.isOffDisks(word, since), problem);
        journal.count(word === marker.text ? 'kept text on a disk' : 'kept file on a disk');
      }
    }
  }
  // A failover brings erased text back. The fault calls this check as soon as it is repaired.
  const mustBeGone = (marker: Marker) => marker.isErased(since) && database.isWholeSince(since);
  for (const { word, marker } of markers.find(JSON.stringify(await query(ALL_TEXTS)))) {
    assert.ok(!mustBeGone(marker), `erased content in Postgres: ${word}`);
    journal.count('kept text in Postgres');
  }
  for (const { text } of (await query(IMAGE_PAGES)) ?? []) {
    const page = zstdDecompressSync(Buffer.from(text, 'base64')).toString('latin1');
    for (const { word, marker } of markers.find(page)) {
      assert.ok(!mustBeGone(marker), `erased content in an image: ${word}`);
      journal.count(word === marker.text ? 'kept text in an image' : 'kept file in an image');
    }
  }
  const sought = [...markers.values()].filter((marker) => marker.isOffDisks(marker.text, since));
  journal.counts.set('erased marker sought', sought.length);
}
