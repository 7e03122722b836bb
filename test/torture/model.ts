/**
 * The model. A conversation has one writer, so its states form a list. The writer adds a state
 * before it sends the request, and acknowledges it after the answer. A read is linearizable if it
 * shows a state between the newest that was acknowledged or read before it began, and the last.
 *
 * A late summary raises the version at a time that the writer does not know. So with summaries, the
 * version of a state is a lower bound, which the answer to its write raises.
 */
import assert from 'node:assert/strict';
import type { Answer } from '../support/processes.ts';
import type { Request } from './client.ts';
import type { Marker } from './markers.ts';

/** Content and its place. Summaries and chunks of drafts have the seq 0. */
export type Entry = { readonly seq: number; readonly marker: Marker };
export type KeyedWrite = { request: Request; markers: readonly Marker[]; version: number };
export type Message = {
  seq?: number;
  parts: readonly { text?: string }[];
  metadata?: { fastpaca_recalled?: readonly number[] };
};
export type State = Readonly<typeof EMPTY>;

export const EMPTY = {
  status: 'active' as 'active' | 'tombstoned' | 'purged',
  hasSummaries: false,
  /** After an erasure or an edit, which takes one more version if it withdraws a replacement. */
  mayWithdraw: false,
  version: 0,
  /** After a restore, the next change skips the versions up to this one. */
  skipTo: 0,
  lastSeq: 0,
  messages: [] as readonly Entry[],
  /** All that was not erased: also removed messages, former contents and summaries. */
  stored: [] as readonly Entry[],
  keyed: [] as readonly KeyedWrite[],
};

export const lineOf = ({ seq, parts }: Message): string => `${seq}:${parts[0]?.text ?? ''}`;
export const linesOf = ({ messages }: State) => messages.map((m) => `${m.seq}:${m.marker.text}`);
export const logOf = (state: State): string => `v${state.version} ${linesOf(state).join(' ')}`;
const isRecalled = ({ metadata }: Message): boolean => metadata?.fastpaca_recalled !== undefined;
const allIn = (json: Answer['json']) => (json['messages'] ?? []) as Message[];
/** Without the passages that a window has recalled. */
export const messagesIn = (json: Answer['json']) => allIn(json).filter((one) => !isRecalled(one));
export const passagesIn = (json: Answer['json']) => allIn(json).find(isRecalled);
const logIn = (json: Answer['json']): string =>
  `v${json['version']} ${messagesIn(json).map(lineOf).join(' ')}`;
export const hasVersion = (state: State, version: unknown): boolean =>
  state.hasSummaries || state.mayWithdraw
    ? Number(version) >= state.version
    : version === state.version;
export const showsLog = (json: Answer['json'], state: State): boolean =>
  hasVersion(state, json['version']) &&
  messagesIn(json).map(lineOf).join() === linesOf(state).join();

export class Conversation {
  readonly id: string;
  readonly name: string;
  readonly path: string;
  readonly states: State[] = [];
  /** Markers that were ever sent to it. */
  readonly markers = new Set<Marker>();
  /** Erased, though the cluster has not confirmed it yet. */
  readonly erasing: Entry[] = [];
  /** Index of the oldest state that a new read may show. */
  floor = 0;

  constructor(tenant: string, id: string, first: Partial<State>) {
    [this.id, this.name, this.path] = [id, `${tenant}/${id}`, `/v1/contexts/${id}`];
    this.propose(first);
  }

  get state(): State {
    return this.states.at(-1) ?? EMPTY;
  }

  propose(change: Partial<State>): void {
    this.states.push({ ...this.state, mayWithdraw: false, ...change });
    for (const { marker } of this.state.stored) this.markers.add(marker);
    for (const { marker } of this.state.stored) marker.holders.add(this);
  }

  /** `version`: that which the write of the last state has made, or a lower bound of it. */
  acknowledge(version = this.state.version): void {
    const { keyed, version: proposed } = this.state;
    for (const write of keyed) if (write.version === proposed) write.version = version;
    Object.assign(this.state, { version });
    this.floor = this.states.length - 1;
  }

  /** Judges a read that began when the floor was `from`. `shows` is asked about visible states. */
  judge(from: number, { json, text, headers }: Answer, shows: (state: State) => boolean): void {
    const allowed = this.states.slice(from);
    // A recall skips a conversation that is purged while it runs.
    const isAbsent =
      json['error'] === 'context_not_found' || Object(json['searched']).contexts === 0;
    const index = allowed.findIndex((s) => (s.status === 'purged' ? isAbsent : shows(s)));
    if (index !== -1) return void (this.floor = Math.max(this.floor, from + index));
    const shown = `${headers.get('fastpaca-node')} shows\n${json['messages'] ? logIn(json) : text}`;
    const passages = passagesIn(json);
    const recalled = passages === undefined ? '' : `\nand recalls ${JSON.stringify(passages)}`;
    const states = allowed.map((state) => `${logOf(state)} (${state.status})`).join('\n');
    assert.fail(
      `stale, lost or wrong: of ${this.name}, ${shown}${recalled}\nin place of one of\n${states}`,
    );
  }
}
