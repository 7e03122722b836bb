/** Finds the other nodes: polls the seeds, and every address learned from them, for their hello. */
import { Client } from 'undici';
import { messageOf } from '../base/errors.ts';
import { hostOf } from '../config/hosts.ts';
import { MEMBER_FIELDS, NoCommonKeyError, asCount, asFormats, asList, asMembers, asNullable, asObject, asOptional, asString, asText, recordDigest, resolveAddress, type Formats, type FoundingRecord, type Member, type PeerDialer } from '../transport/index.ts';

export const HELLO_PATH = '/hello';
const POLL_MS = 200;
/** Poll interval once this node is founded: only addresses can change. */
const POLL_SETTLED_MS = 5000;
const CALL_TIMEOUT_MS = 1000;
const ANSWER_BYTES_MAX = 1024 * 1024;
/** Addresses polled; more are ignored until some stop answering. */
const TARGETS_MAX = 256;
/** A learned address that failed this often in a row is dropped; it can be learned again. */
const FAILURES_MAX = 25;

/** A founding record without its key, which any node may see. */
export interface PublicRecord {
  readonly clusterId: string;
  readonly members: readonly Member[];
  /** recordDigest of the whole record. */
  readonly digest: string;
}

/** Body and answer of `POST /hello`: both nodes introduce themselves. */
export interface NodeHello extends Member {
  readonly clusterId: string;
  readonly generation: number;
  /** Members that it expects to found with. */
  readonly clusterSize: number;
  readonly founded: PublicRecord | null;
  /** Digest of the record that it has promised, or null. Stays set after founding. */
  readonly promised: string | null;
  /** Why it can never found, or null. */
  readonly blocked: string | null;
  /** Addresses of other nodes. */
  readonly known: readonly string[];
  /** Of its program. Older versions send none. */
  readonly formats?: Formats;
}

export const asNodeHello = asObject<NodeHello>({
  ...MEMBER_FIELDS,
  clusterId: asString,
  generation: asCount,
  clusterSize: asCount,
  founded: asNullable(asObject<PublicRecord>({ clusterId: asText, members: asMembers, digest: asText })),
  promised: asNullable(asString),
  blocked: asNullable(asString),
  known: asList(asText),
  formats: asOptional(asFormats),
});

export function publicRecord(record: FoundingRecord): PublicRecord {
  return { clusterId: record.clusterId, members: record.members, digest: recordDigest(record) };
}

interface DiscoveryOptions {
  /** host:port each. A name is resolved to all its addresses at every poll. */
  readonly seeds: readonly string[];
  readonly self: () => NodeHello;
  /** Store of this node, to recognise its own answers. */
  readonly storeId: string;
  readonly dialer: PeerDialer;
  /** True while no key keeps strangers out. Only the seeds are polled then. */
  readonly isOpen: () => boolean;
  readonly onChange: () => void;
}

interface Target {
  readonly address: string;
  /** Name in its certificate. */
  readonly serverName: string;
  isPolled: boolean;
  /** Its last answer, or null if the last poll failed. */
  hello: NodeHello | null;
  error: string | null;
  /** It answers, but shares no key with this node. */
  isStranger: boolean;
  failures: number;
}

interface Seed {
  readonly text: string;
  addresses: readonly string[];
  error: string | null;
}

export class Discovery {
  readonly #options: DiscoveryOptions;
  readonly #seeds: readonly Seed[];
  readonly #targets = new Map<string, Target>();
  readonly #clients = new Map<string, Client>();
  #timer: NodeJS.Timeout | null = null;
  #pollMs = POLL_MS;
  #open = false;

  constructor(options: DiscoveryOptions) {
    this.#options = options;
    this.#seeds = options.seeds.map((text) => ({ text, addresses: [], error: null }));
  }

  open(): void {
    this.#open = true;
    void this.#poll();
  }

  /** Polls the seeds once, without `onChange`. True if one of them belongs to a cluster. */
  async findsCluster(): Promise<boolean> {
    this.#open = true;
    await Promise.all(this.#seeds.map((seed) => this.#resolve(seed)));
    await Promise.all([...this.#targets.values()].map((target) => this.#pollTarget(target)));
    return this.seen().some(({ founded }) => founded !== null);
  }

  /** Polls slowly from now on. */
  settle(): void {
    this.#pollMs = POLL_SETTLED_MS;
  }

  async close(): Promise<void> {
    this.#open = false;
    if (this.#timer !== null) clearTimeout(this.#timer);
    const clients = [...this.#clients.values()];
    this.#clients.clear();
    await Promise.all(clients.map((client) => client.destroy()));
  }

  /** The other nodes that answered the last poll, one entry for each store. */
  seen(): readonly NodeHello[] {
    const self = this.#options.storeId;
    const byStore = new Map<string, NodeHello>();
    for (const { hello } of this.#targets.values()) {
      if (hello === null || hello.storeId === self) continue;
      const other = byStore.get(hello.storeId);
      if (other === undefined || other.generation <= hello.generation) byStore.set(hello.storeId, hello);
    }
    return [...byStore.values()];
  }

  /** Address of each node that answers, by name. Without names that two stores have. */
  addresses(): ReadonlyMap<string, string> {
    const clashing = this.#clashes();
    return new Map(this.seen().filter((hello) => !clashing.has(hello.name)).map((hello) => [hello.name, hello.address]));
  }

  /** One line for each name that more than one store answers to. */
  nameClashes(): readonly string[] {
    return [...this.#clashes()].map(([name, nodes]) => `more than one node is named '${name}' (stores ${nodes.map(({ storeId }) => storeId).join(', ')})`);
  }

  /** One line for each seed without an answer. */
  unanswered(): readonly string[] {
    const lines: string[] = [];
    for (const seed of this.#seeds) {
      const targets = seed.addresses.map((address) => this.#targets.get(address));
      if (targets.some((target) => target?.hello)) continue;
      lines.push(`no answer from ${seed.text} (${seed.error ?? targets.find((target) => target?.error)?.error ?? 'not polled yet'})`);
    }
    return lines;
  }

  /** Addresses that answer, but share no key with this node. They may not be nodes at all. */
  strangers(): readonly string[] {
    return [...this.#targets.values()].filter((target) => target.isStranger).map((target) => target.address);
  }

  /** Adds the addresses of a hello to those that are polled. */
  learn(hello: NodeHello): void {
    if (this.#options.isOpen()) return;
    for (const address of [hello.address, ...hello.known]) this.#addTarget(address, hostOf(address));
  }

  /** POSTs JSON to a node and resolves to the JSON that it answers. Rejects if it refuses, with its reason. */
  async call(address: string, path: string, body: object): Promise<unknown> {
    if (!this.#open) throw new Error('this node is closing');
    const response = await this.#client(address, hostOf(address)).request({
      method: 'POST',
      path,
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    });
    const answer = await response.body.json();
    if (response.statusCode !== 200) throw new Error(asObject({ message: asString })(answer, 'answer').message);
    return answer;
  }

  async #poll(): Promise<void> {
    await Promise.all(this.#seeds.map((seed) => this.#resolve(seed)));
    if (!this.#open) return;
    for (const target of [...this.#targets.values()]) {
      if (target.failures >= FAILURES_MAX && !this.#seeds.some((seed) => seed.addresses.includes(target.address))) this.#drop(target);
      else if (!target.isPolled) void this.#pollTarget(target).then(() => this.#open && this.#options.onChange());
    }
    this.#timer = setTimeout(() => void this.#poll(), this.#pollMs);
  }

  async #resolve(seed: Seed): Promise<void> {
    try {
      seed.addresses = await resolveAddress(seed.text);
      seed.error = null;
      for (const address of seed.addresses) this.#addTarget(address, hostOf(seed.text));
    } catch (error) {
      seed.error = messageOf(error);
    }
  }

  #addTarget(address: string, serverName: string): void {
    if (this.#targets.has(address) || this.#targets.size >= TARGETS_MAX || !URL.canParse(`http://${address}`)) return;
    this.#targets.set(address, { address, serverName, isPolled: false, hello: null, error: null, isStranger: false, failures: 0 });
  }

  async #pollTarget(target: Target): Promise<void> {
    target.isPolled = true;
    try {
      // The certificate of a seed has the seed's name, not its address.
      this.#client(target.address, target.serverName);
      target.hello = asNodeHello(await this.call(target.address, HELLO_PATH, this.#options.self()), 'hello');
      target.error = null;
      target.failures = 0;
      target.isStranger = false;
      this.learn(target.hello);
    } catch (error) {
      target.hello = null;
      target.error = messageOf(error);
      target.failures += 1;
      target.isStranger = error instanceof NoCommonKeyError;
    }
    target.isPolled = false;
  }

  #drop(target: Target): void {
    this.#targets.delete(target.address);
    const client = this.#clients.get(target.address);
    this.#clients.delete(target.address);
    void client?.destroy();
  }

  #client(address: string, serverName: string): Client {
    const before = this.#clients.get(address);
    if (before !== undefined) return before;
    const client = new Client(`http://${address}`, {
      connect: this.#options.dialer.connector(CALL_TIMEOUT_MS, serverName),
      headersTimeout: CALL_TIMEOUT_MS,
      bodyTimeout: CALL_TIMEOUT_MS,
      maxResponseSize: ANSWER_BYTES_MAX,
    });
    this.#clients.set(address, client);
    return client;
  }

  /** Names that more than one store has, this node included, with the hello of each store. */
  #clashes(): Map<string, NodeHello[]> {
    const byName = Map.groupBy([this.#options.self(), ...this.seen()], ({ name }) => name);
    return new Map([...byName].filter(([, nodes]) => nodes.length > 1));
  }
}
