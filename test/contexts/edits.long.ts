/**
 * Conversations on a real cluster with an archive while its nodes are killed, under all operations that change them: a list of
 * messages, every node, Postgres, and clients that apply the frames of a stream hold the same messages.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { PROVIDERS } from '../../src/providers/provider-formats.ts';
import { seeded, type Pick } from '../property/texts.ts';
import { startArchivedCluster } from '../support/archive/archived-cluster.ts';
import { ROUNDS, SEED } from '../support/seed.ts';
import { requestIn, RULES } from '../providers/rules/index.ts';
import { type Answer, until } from '../support/processes.ts';
import { RetryingClient } from '../support/retrying.ts';
import { StreamClient, streamUrl, type StreamFrame } from '../support/stream-client.ts';

const CONTEXTS = 6;
const KILLS = 3 * ROUNDS;
/** Each editor makes so many changes around each kill, and again around each restart. */
const CHANGES = 25;
/** A change is found on every node, in the streams and in Postgres within this time. */
const SETTLE_MS = 60_000;

interface Message {
  readonly seq?: number;
  readonly parts: readonly object[];
}

/** Parts of each current message by seq, as JSON. */
type Log = Map<number, string>;

/** The replacement of a client's compaction. */
interface Summary {
  /** It stands for the messages up to here. An edit or a removal of one of them ends it. */
  readonly toSeq: number;
  /** It may quote the messages up to here. An erasure of one of them ends it. */
  readonly seenSeq: number;
  isEnded: boolean;
}

const contentOf = ({ parts }: Message): string => JSON.stringify(parts);

const { cluster, postgres } = await startArchivedCluster(3, {
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  FASTPACA_TAIL_KEEP: '10',
});

/** Operations and how often each is chosen. */
const WEIGHTS = { append: 35, replace: 10, remove: 7, erase: 3, rewind: 8, rewindAndErase: 2, upsert: 12, compact: 6, settings: 3, draft: 10, clear: 1, fork: 1 } as const;
type Operation = keyof typeof WEIGHTS;
const OPERATIONS = (Object.keys(WEIGHTS) as Operation[]).flatMap((operation) => Array.from({ length: WEIGHTS[operation] }, () => operation));

const done = new Map<string, number>();
const count = (event: string): unknown => done.set(event, (done.get(event) ?? 0) + 1);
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
  private readonly pick: Pick;
  /** That of the window. */
  private summary: Summary | null = null;
  /** That of the window before each message came. Rewinds and forks return to it. */
  private readonly summaryBefore = new Map<number, Summary | null>();

  constructor(id: string, first: number, pick: Pick) {
    this.id = id;
    this.pick = pick;
    this.first = first;
    this.client = new RetryingClient(cluster.nodes.map(({ url }) => url), first);
    this.follower = new Follower(id, first + 1);
  }

  async create(): Promise<void> {
    assert.equal((await this.client.send(this.path(), 'PUT', { policy: { strategy: 'last_n', config: { limit: 15 } } })).status, 201);
  }

  /** Makes one change; returns the editor of the copy after a fork. */
  async change(): Promise<Editor> {
    const { pick } = this;
    const seqs = [...this.log.keys()];
    const any = seqs[pick(seqs.length)] ?? 0;
    const operation = any === 0 ? 'append' : (OPERATIONS[pick(OPERATIONS.length)] ?? 'append');
    count(operation);
    const message = this.message();
    switch (operation) {
      case 'append':
        await this.send('/messages', 'POST', { messages: [message] }, 1);
        this.add(message);
        break;
      case 'replace':
        await this.send(`/messages/${any}`, 'PUT', { message }, 1 + this.withdrawals('toSeq', any));
        this.log.set(any, contentOf(message));
        break;
      case 'remove':
      case 'erase':
        await this.send(`/messages/${any}?erase=${operation === 'erase'}&`, 'DELETE', undefined, 1 + this.withdrawals(operation === 'erase' ? 'seenSeq' : 'toSeq', any));
        this.log.delete(any);
        break;
      case 'rewind':
      case 'rewindAndErase': {
        const to = seqs[Math.max(0, seqs.length - 1 - pick(4))] ?? 0;
        this.summary = this.summaryAt(to);
        const withdrawals = operation === 'rewindAndErase' ? this.withdrawals('seenSeq', to + 1) : 0;
        await this.send(`/rewind?erase=${operation === 'rewindAndErase'}`, 'POST', { to_seq: to, messages: [message] }, 2 + withdrawals);
        for (const seq of seqs) if (seq > to) this.log.delete(seq);
        this.add(message);
        break;
      }
      case 'upsert':
        await this.send('/messages', 'POST', { messages: [{ ...message, id: 'named' }], upsert: true }, 1 + (this.log.has(this.named) ? this.withdrawals('toSeq', this.named) : 0));
        if (this.log.has(this.named)) this.log.set(this.named, contentOf(message));
        else this.named = this.add(message);
        break;
      case 'compact':
        await this.send('/compact', 'POST', { replacement: [message], keep_from_seq: seqs.at(-2) ?? any }, 1);
        await this.noteSummary();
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
        this.summary = null;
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
    const copy = new Editor(`${this.id}+`, this.first, this.pick);
    const { json } = this.accepted(await this.client.send(this.path('/fork'), 'POST', { id: copy.id, at_seq: atSeq }));
    const kept = [...this.log].filter(([seq]) => seq <= atSeq);
    copy.log = new Map(kept.map(([, content], i) => [i + 1, content]));
    copy.version = Number(json['version']);
    copy.lastSeq = copy.log.size;
    copy.named = kept.findIndex(([seq]) => seq === this.named) + 1;
    assert.equal(json['last_seq'], copy.lastSeq);
    if (this.summaryAt(atSeq) !== null) await copy.noteSummary();
    for (const seq of copy.log.keys()) copy.summaryBefore.set(seq, seq > (copy.summary?.toSeq ?? 0) ? copy.summary : null);
    return copy;
  }

  /** The node tells where the newest compaction ends: it keeps calls with their results. */
  private async noteSummary(): Promise<void> {
    const { json } = this.accepted(await this.client.send(this.path('/compactions?limit=1000')));
    const newest = (json['compactions'] as { rule: string; to_seq: number }[]).findLast(({ rule }) => rule === 'compact') ?? assert.fail(this.id);
    this.summary = { toSeq: newest.to_seq, seenSeq: this.lastSeq, isEnded: false };
  }

  /** That of the window without the messages after `seq`. */
  private summaryAt(seq: number): Summary | null {
    const next = this.log.keys().find((later) => later > seq);
    const summary = next === undefined ? this.summary : this.summaryBefore.get(next);
    return summary?.isEnded === false ? summary : null;
  }

  /** Ends the summaries that reach `seq`. That of the window is withdrawn, which takes a version. */
  private withdrawals(reach: 'toSeq' | 'seenSeq', seq: number): number {
    for (const summary of [this.summary, ...this.summaryBefore.values()]) if (summary !== null && seq <= summary[reach]) summary.isEnded = true;
    if (this.summary === null) return 0;
    const { isEnded } = this.summary;
    count(isEnded ? `withdrawal by ${reach}` : 'summary that stays');
    if (isEnded) this.summary = null;
    return isEnded ? 1 : 0;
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
    this.summaryBefore.set(this.lastSeq, this.summary);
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
    assert.equal(version, this.version + versions, `${method} ${this.id}${path}: ${answer.text}`);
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
          await delay(25);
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
  t.after(() => Promise.all(followers.map((follower) => follower.stop())));
  // Each editor has its own dice and a fixed number of changes, so the seed fixes all histories.
  const editors = Array.from({ length: CONTEXTS }, (_, i) => new Editor(`edited-${i}`, i, seeded(SEED * CONTEXTS + i)));
  const forked: Editor[] = [];
  for (const editor of editors) await editor.create();
  /** `fault` comes amid the changes. */
  const editAround = (fault: () => Promise<unknown>): Promise<unknown> => {
    const isDue = Promise.withResolvers<void>();
    return Promise.all([isDue.promise.then(fault), ...editors.map(async (editor, i) => {
      for (let change = 0; change < CHANGES; change++) {
        if (change === 5) isDue.resolve();
        const next = await editor.change();
        if (next !== editor) forked.push(editor);
        editors[i] = editor = next;
      }
    })]);
  };
  for (let kill = 0; kill < KILLS; kill++) {
    const node = cluster.node(kill % 3);
    await editAround(() => node.kill('SIGKILL'));
    node.start();
    await until('the node to listen', async () => (await node.readiness()).status !== 0);
    await editAround(() => node.ready());
  }
  await Promise.all([...forked, ...editors].map((editor) => editor.verify()));
  t.diagnostic([...done].map(([event, times]) => `${event} ${times}`).join(', '));
  const events = [...Object.keys(WEIGHTS), 'withdrawal by toSeq', 'withdrawal by seenSeq', 'summary that stays'];
  assert.deepEqual(events.filter((event) => !done.has(event)), []);
});
