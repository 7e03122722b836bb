/**
 * Conversations on a real cluster with an archive while its nodes are killed, under all operations that change them: a list of
 * messages, every node, Postgres, and clients that apply the frames of a stream hold the same messages.
 *
 *   FASTPACA_EDITS_SECONDS=600 node --test test/contexts/edits.long.ts
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { PROVIDERS } from '../../src/providers/provider-formats.ts';
import { seeded } from '../property/texts.ts';
import { startArchivedCluster } from '../support/archive/archived-cluster.ts';
import { SEED } from '../support/seed.ts';
import { requestIn, RULES } from '../providers/rules/index.ts';
import { type Answer, until } from '../support/processes.ts';
import { RetryingClient } from '../support/retrying.ts';
import { StreamClient, streamUrl, type StreamFrame } from '../support/stream-client.ts';

const CONTEXTS = 12;
const SECONDS = Number(process.env['FASTPACA_EDITS_SECONDS'] ?? 25);
const KILL_EVERY_MS = 6000;
/** A change is found on every node, in the streams and in Postgres within this time. */
const SETTLE_MS = 60_000;

interface Message {
  readonly seq?: number;
  readonly parts: readonly object[];
}

/** Parts of each current message by seq, as JSON. */
type Log = Map<number, string>;

const contentOf = ({ parts }: Message): string => JSON.stringify(parts);

const { cluster, postgres } = await startArchivedCluster(3, {
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  FASTPACA_TAIL_KEEP: '10',
});

/** Operations and how often each is chosen. */
const WEIGHTS = { append: 35, replace: 10, remove: 7, erase: 3, rewind: 8, rewindAndErase: 2, upsert: 12, compact: 6, settings: 3, draft: 10, clear: 1, fork: 1 } as const;
type Operation = keyof typeof WEIGHTS;
const OPERATIONS = (Object.keys(WEIGHTS) as Operation[]).flatMap((operation) => Array.from({ length: WEIGHTS[operation] }, () => operation));

const pick = seeded(SEED);
const done = new Map<Operation, number>();
const followers: Follower[] = [];

/** One writer of one context: each change is sent until it is answered, guarded by the version that it expects. */
class Editor {
  log: Log = new Map();
  version = 0;
  readonly id: string;
  readonly follower: Follower;
  private readonly client: RetryingClient;
  private readonly first: number;
  private lastSeq = 0;
  private next = 0;
  /** Seq of the message that upserts replace. */
  private named = 0;

  constructor(id: string, first: number) {
    this.id = id;
    this.first = first;
    this.client = new RetryingClient(cluster.nodes.map(({ url }) => url), first);
    this.follower = new Follower(id, first + 1);
  }

  async create(): Promise<void> {
    assert.equal((await this.client.send(this.path(), 'PUT', { policy: { strategy: 'last_n', config: { limit: 15 } } })).status, 201);
  }

  /** Makes one change; returns the editor of the copy after a fork. */
  async change(): Promise<Editor> {
    const seqs = [...this.log.keys()];
    const any = seqs[pick(seqs.length)] ?? 0;
    const operation = any === 0 ? 'append' : (OPERATIONS[pick(OPERATIONS.length)] ?? 'append');
    done.set(operation, (done.get(operation) ?? 0) + 1);
    const message = this.message();
    switch (operation) {
      case 'append':
        await this.send('/messages', 'POST', { messages: [message] }, 1);
        this.add(message);
        break;
      case 'replace':
        await this.send(`/messages/${any}`, 'PUT', { message }, 1);
        this.log.set(any, contentOf(message));
        break;
      case 'remove':
      case 'erase':
        await this.send(`/messages/${any}?erase=${operation === 'erase'}&`, 'DELETE', undefined, 1);
        this.log.delete(any);
        break;
      case 'rewind':
      case 'rewindAndErase': {
        const to = seqs[Math.max(0, seqs.length - 1 - pick(4))] ?? 0;
        await this.send(`/rewind?erase=${operation === 'rewindAndErase'}`, 'POST', { to_seq: to, messages: [message] }, 2);
        for (const seq of seqs) if (seq > to) this.log.delete(seq);
        this.add(message);
        break;
      }
      case 'upsert':
        await this.send('/messages', 'POST', { messages: [{ ...message, id: 'named' }], upsert: true }, 1);
        if (this.log.has(this.named)) this.log.set(this.named, contentOf(message));
        else this.named = this.add(message);
        break;
      case 'compact':
        await this.send('/compact', 'POST', { replacement: [message], keep_from_seq: seqs.at(-2) ?? any }, 1);
        break;
      case 'settings':
        assert.equal((await this.client.send(this.path(), 'PUT', { token_budget: 200 + 100 * (this.next % 9) })).status, 200);
        break;
      case 'draft': {
        const draft = `/drafts/${this.next}`;
        for (const [path, body] of [['/drafts', { id: `${this.next}` }], [draft, { offset: 0, chunks: ['a', 'b'] }]] as const) this.accepted(await this.client.send(this.path(path), 'POST', body));
        const { json } = this.accepted(await this.client.send(this.path(`${draft}/finish`), 'POST', { messages: [message] }, { 'idempotency-key': `${this.next}` }));
        assert.equal(json['version'], ++this.version);
        this.add(message);
        break;
      }
      case 'clear':
        // Sent again it changes nothing.
        this.accepted(await this.client.send(this.path('?purge=true&keep_id=true'), 'DELETE'));
        this.version++;
        this.log.clear();
        break;
      case 'fork':
        return await this.fork(any);
    }
    return this;
  }

  /** Compares every node, Postgres, the stream from now and from the beginning, and the windows with the list. */
  async verify(): Promise<void> {
    const { id, log, version, follower } = this;
    const replayed = new Follower(id, this.first);
    try {
      for (const [from, stream] of [['now', follower], ['the beginning', replayed]] as const) {
        await until(`the stream of ${id} from ${from} to reach ${version}`, () => stream.isAt(version), SETTLE_MS, async () => `it is at ${stream.cursor}`);
        assert.deepEqual([...stream.log].sort(([a], [b]) => a - b), [...log], `stream of ${id} from ${from}`);
      }
    } finally {
      await Promise.all([follower.stop(), replayed.stop()]);
    }
    const windows = new Set<string>();
    for (const { url } of cluster.nodes) {
      const node = new RetryingClient([url]);
      const { json } = await node.send(this.path('/messages?limit=1000'));
      assert.equal(json['version'], version, `${id} at ${url}`);
      assert.deepEqual((json['messages'] as Message[]).map((message) => [message.seq, contentOf(message)]), [...log], `${id} at ${url}`);
      windows.add((await node.send(this.path('/context'))).text);
    }
    assert.equal(windows.size, 1, `windows of ${id}`);
    for (const text of windows) for (const message of (JSON.parse(text) as { messages: Message[] }).messages) if (message.seq !== undefined) assert.equal(contentOf(message), log.get(message.seq), `window of ${id}`);
    for (const provider of PROVIDERS) {
      const { json, text } = await this.client.send(this.path(`/context?for=${provider}&budget_tokens=150`));
      assert.ok(Number(json['used_tokens']) <= 150 || json['over_budget'] === true, text);
      RULES[provider](requestIn(json));
    }
    const archived = async (): Promise<string> => JSON.stringify((await postgres.query<{ body: Buffer }>('SELECT body FROM current_messages WHERE context_id = $1 ORDER BY seq', [id])).map(({ body }) => JSON.parse(body.toString()) as Message).map((message) => [message.seq, contentOf(message)]));
    await until(`Postgres to have ${id}`, async () => (await archived()) === JSON.stringify([...log]), SETTLE_MS, async () => `it has ${await archived()}\ninstead of ${JSON.stringify([...log])}`);
  }

  private async fork(atSeq: number): Promise<Editor> {
    const copy = new Editor(`${this.id}+`, this.first);
    const { json } = this.accepted(await this.client.send(this.path('/fork'), 'POST', { id: copy.id, at_seq: atSeq }));
    const kept = [...this.log].filter(([seq]) => seq <= atSeq);
    copy.log = new Map(kept.map(([, content], i) => [i + 1, content]));
    copy.version = Number(json['version']);
    copy.lastSeq = copy.log.size;
    copy.named = kept.findIndex(([seq]) => seq === this.named) + 1;
    assert.equal(json['last_seq'], copy.lastSeq);
    return copy;
  }

  /** Calls, their results and plain texts, each with a text of its own. */
  private message(): Message & { readonly role: string } {
    const text = { type: 'text', text: `${this.id} ${++this.next}` };
    if (this.next % 5 === 0) return { role: 'assistant', parts: [text, { type: 'tool_call', toolCallId: `${this.next}`, name: 'look_up', input: {} }] };
    if (this.next % 5 === 1) return { role: 'tool', parts: [{ type: 'tool_result', toolCallId: `${this.next - 1}`, name: 'look_up', output: text.text }] };
    return { role: this.next % 2 === 0 ? 'user' : 'assistant', parts: [text] };
  }

  private add(message: Message): number {
    this.log.set(++this.lastSeq, contentOf(message));
    return this.lastSeq;
  }

  private path(rest = ''): string {
    return `/v1/contexts/${encodeURIComponent(this.id)}${rest}`;
  }

  private accepted(answer: Answer): Answer {
    assert.ok(answer.status < 300, `${this.id}: ${answer.text}`);
    return answer;
  }

  /** An answer that got lost shows as a conflict with the version that the change made. */
  private async send(path: string, method: string, body: object | undefined, versions: number): Promise<void> {
    const guarded = method === 'DELETE' ? `${path}if_version=${this.version}` : path;
    const answer = await this.client.send(this.path(guarded), method, body === undefined ? undefined : { ...body, if_version: this.version });
    const isLost = answer.json['error'] === 'conflict';
    assert.ok(answer.status < 300 || isLost, `${method} ${this.id}${path}: ${answer.text}`);
    const version = Number(answer.json[isLost ? 'found' : 'version']);
    // An edit, a removal or an erasure may withdraw a compaction, which takes a version.
    const replaces = 'upsert' in (body ?? {}) && this.log.has(this.named);
    const mayWithdraw = path.startsWith('/messages/') || path.includes('erase=true') || replaces;
    const isWithdrawal = mayWithdraw && version === this.version + versions + 1;
    if (!isWithdrawal) assert.equal(version, this.version + versions, `${method} ${this.id}${path}: ${answer.text}`);
    this.version = version;
  }
}

/** Applies frames as an application would, and reconnects to another node with its cursor. */
class Follower {
  readonly log: Log = new Map();
  cursor = 0;
  private readonly id: string;
  private stopped = false;
  /** The first frame that did not fit. */
  private failure: unknown = null;
  private readonly running: Promise<void>;

  constructor(id: string, first: number) {
    this.id = id;
    followers.push(this);
    this.running = this.follow(first).catch((error: unknown) => {
      this.failure = error;
    });
  }

  isAt(version: number): boolean {
    if (this.failure !== null) throw this.failure;
    return this.cursor === version;
  }

  async stop(): Promise<void> {
    this.stopped = true;
    await this.running;
  }

  private async follow(first: number): Promise<void> {
    for (let node = first; !this.stopped; node++) {
      const stream = await StreamClient.open(streamUrl(cluster.node(node % 3).url, this.id, `?cursor=${this.cursor}`)).catch(() => null);
      if (stream === null) {
        await delay(100);
        continue;
      }
      for (let at = 0; !this.stopped && (stream.closed === null || at < stream.frames.length); ) {
        const frame = stream.frames[at];
        if (frame === undefined) {
          await delay(5);
          continue;
        }
        at++;
        this.apply(frame);
      }
      stream.close();
    }
  }

  private apply({ type, version, seq = 0, message, to_seq: toSeq = 0 }: StreamFrame): void {
    if (type === 'context') return;
    assert.equal(version, this.cursor + 1, `${this.id}: ${type} follows version ${this.cursor}`);
    this.cursor = version;
    if (type === 'message' || type === 'message_replaced') this.log.set(seq, contentOf(message ?? assert.fail()));
    else if (type === 'compaction') return;
    else if (type === 'message_removed') this.log.delete(seq);
    else if (type === 'rewound') [...this.log.keys()].filter((one) => one > toSeq).forEach((one) => this.log.delete(one));
    else assert.fail(`${this.id}: unexpected frame ${type}`);
  }
}

test('all changes reach every node, every stream and Postgres, while nodes are killed', async (t) => {
  let end = performance.now() + SECONDS * 1000;
  t.after(() => Promise.all(followers.map((follower) => follower.stop())));
  const killing = (async () => {
    for (let i = 0; performance.now() + KILL_EVERY_MS < end; i++) {
      await delay(KILL_EVERY_MS / 2);
      const node = cluster.node(i % 3);
      await node.kill('SIGKILL');
      await delay(KILL_EVERY_MS / 2);
      await node.startReady();
    }
  })();
  let forks = 0;
  await Promise.all([killing, ...Array.from({ length: CONTEXTS }, async (_, i) => {
    let editor = new Editor(`edited-${i}`, i);
    await editor.create();
    const left: Promise<void>[] = [];
    while (performance.now() < end) {
      const next = await editor.change().catch((error: unknown) => {
        // The others end too.
        end = 0;
        throw error;
      });
      if (next !== editor) left.push(editor.verify());
      // Reported below, once the nodes are up.
      left.at(-1)?.catch(() => undefined);
      editor = next;
    }
    await killing;
    await Promise.all([...left, editor.verify()]);
    forks += left.length;
  })]);
  const operations = [...done.values()].reduce((sum, count) => sum + count, 0);
  t.diagnostic(`${operations} operations on ${CONTEXTS + forks} contexts: ${[...done].map(([operation, count]) => `${operation} ${count}`).join(', ')}`);
  assert.ok(operations > 200, `only ${operations} operations`);
});
