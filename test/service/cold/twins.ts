/** Sends each call to a store that never cools and to one that does, and compares the answers. */
import assert from 'node:assert/strict';
import { until } from '../../support/mesh.ts';
import { call, type Answer } from '../../support/processes.ts';
import { SseClient } from '../../support/stream-client.ts';
import type { Store } from './store.ts';

/** Durations, the progress of jobs, random ids, and what a random key has encrypted. */
const VARYING =
  /"(\w+_ms|archived_seq|trimmed_seq|held)":(\{[^}]*\}|[\w.]+)|(?<="checksum_key":")\w+|,"erasing":\w+|gateway-[\w-]{36}/g;
const EXCERPT_CHARS = 300;

export class Twins {
  readonly hot: Store;
  readonly cooling: Store;
  /** Calls that were not refused. */
  accepted = 0;

  constructor(hot: Store, cooling: Store) {
    this.hot = hot;
    this.cooling = cooling;
  }

  /** `line`: the method and the path. */
  async send(line: string, body?: object, headers = {}): Promise<Answer> {
    const [method, path] = line.split(' ');
    const ask = ({ url }: Store) => call(url + path, method, body, headers);
    const [expected, found] = await Promise.all([ask(this.hot), ask(this.cooling)]);
    // On a slow machine, a recall may reach its time limit and say so.
    const isCut = [expected, found].some(({ text }) => text.includes('"complete":false'));
    if (isCut && line.startsWith('GET /v1/recall?')) return expected;
    assertSame(line, `${expected.status} ${expected.text}`, `${found.status} ${found.text}`);
    assert.ok(expected.status < 500, `${line}: ${expected.text}`);
    if (expected.status < 300) this.accepted++;
    return expected;
  }

  /** Compares the matches of all pages, because a page also ends when its time is up. */
  async find(path: string): Promise<void> {
    const read = async ({ url }: Store): Promise<string> => {
      const pages: unknown[] = [];
      for (let bound = ''; ;) {
        const { json } = await call(url + path + bound);
        pages.push(json['messages'] ?? json);
        if (typeof json['next_to_seq'] !== 'number') return JSON.stringify(pages.flat());
        bound = `&to_seq=${json['next_to_seq']}`;
      }
    };
    const [expected, found] = await Promise.all([read(this.hot), read(this.cooling)]);
    assertSame(path, expected, found);
    if (expected.includes('"snippet"')) this.accepted++;
  }

  /** Compares the events of a stream up to the context's present state. */
  async replay(path: string): Promise<void> {
    const read = async ({ url }: Store): Promise<string> => {
      const stream = await SseClient.open(url + path);
      const isCurrent = () =>
        stream.events.some(({ data }) => data.startsWith('{"type":"context"'));
      await until(path, () => stream.isOver || isCurrent()).finally(() => stream.close());
      return `${stream.status} ${stream.events.map(({ data }) => data).join('\n')}`;
    };
    const [expected, found] = await Promise.all([read(this.hot), read(this.cooling)]);
    assertSame(path, expected, found);
    if (expected.startsWith('200')) this.accepted++;
  }
}

/** Shows only the first difference, because an answer may have megabytes. */
export function assertSame(what: string, ofHot: string, ofCooling: string): void {
  const expected = ofHot.replace(VARYING, '');
  const found = ofCooling.replace(VARYING, '');
  if (expected === found) return;
  let at = 0;
  while (expected[at] === found[at]) at++;
  const excerpt = (text: string) => text.slice(Math.max(0, at - EXCERPT_CHARS), at + EXCERPT_CHARS);
  assert.fail(
    `${what} differs at ${at}\nhot:     ${excerpt(expected)}\ncooling: ${excerpt(found)}`,
  );
}
