/** Recall with its real scan and thread, over rows in memory. */
import { ArchivePages } from '../../archiver/index.ts';
import { Encodings } from '../../src/ingest/index.ts';
import { Listing } from '../../src/catalog/index.ts';
import { Recall } from '../../src/search/index.ts';
import type { ReadVerb } from '../../src/queries/queries.ts';
import type { ContextReads } from '../../src/reads/reads.ts';
import { RenderCache } from '../../src/reads/render-cache.ts';
import { read } from '../../src/reads/replica-reads.ts';
import { Scanner } from '../../src/search/scan.ts';
import { append, message, text, type Part } from '../support/contexts-fixture.ts';
import { ALONE, OneGroup } from './listing/listed-rows.ts';

export interface Answer {
  readonly passages: readonly {
    readonly context: string;
    readonly from_seq: number;
    readonly to_seq: number;
    readonly messages: readonly {
      seq: number;
      text: string;
      offset?: number;
      matches?: string[];
    }[];
  }[];
  readonly used_tokens: number;
  readonly searched: { readonly contexts: number; readonly complete: boolean };
  readonly next: { readonly from_seq: number; readonly offset: number } | null;
}

type Query = Parameters<Recall['recall']>[1];

const encodings = new Encodings();
export const encoding = await encodings.load('o200k_base');
const ingest = { defaultTable: encodings.table('o200k_base') ?? (null as never) };
export const rows = new OneGroup();
const listing = new Listing({ ...ALONE, rows });
/** Runs before each read of a slice. */
export const hooks = { beforeSlice: (_id: string): void => undefined };
const reads = {
  read: async (id: string, verb: ReadVerb) => {
    if (verb.verb === 'slice') hooks.beforeSlice(id);
    return read(rows.state, id, verb, { fetched: new ArchivePages(), cache: new RenderCache() });
  },
} as unknown as ContextReads;
export const scanner = new Scanner(reads, ALONE.timeoutMs);
const service = new Recall({ scanner, listing, ingest });

let users = 0;

/** A new user. Each of its conversations is a list of texts, or of parts with their role. */
export function userWith(...conversations: readonly (readonly (string | [string, ...Part[]])[])[]) {
  const prefix = `u${users++}/`;
  for (const [index, messages] of conversations.entries()) {
    const context = prefix + index;
    rows.create(context);
    for (const one of messages) {
      const [role, ...parts] = typeof one === 'string' ? ['user', text(one)] : one;
      rows.run({ ...append([message(role as string, parts as Part[])]), context });
    }
  }
  const queryOf = (change: Partial<Query>): Query => ({
    scope: { prefixes: [prefix], ids: [], terms: [], context: null },
    range: { since: null, until: null },
    budgetTokens: 2000,
    consistency: 'linearizable',
    ...change,
  });
  const parsed = ({ body }: { body: Buffer }): Answer & { json: string } => {
    return { ...JSON.parse(body.toString()), json: body.toString() };
  };
  const recall = (question: string | null, change: Partial<Query> = {}, withMatches = false) =>
    service.recall({ question, withMatches, caller: null }, queryOf(change), () => '').then(parsed);
  return {
    prefix,
    recall,
    /** The texts that a tool gets. `current`: the number of the caller's conversation. */
    async asTool(question: string | null, current?: number, change: Partial<Query> = {}) {
      const caller = { current: current === undefined ? null : prefix + current };
      const asked = { question, withMatches: false, caller };
      return textsOf(parsed(await service.recall(asked, queryOf(change), () => '')));
    },
    /** The matching words of all passages. */
    matches: async (question: string) =>
      (await recall(question, {}, true)).passages.flatMap(({ messages }) =>
        messages.flatMap(({ matches = [] }) => matches),
      ),
    read: (
      { from_seq: fromSeq, offset }: NonNullable<Answer['next']>,
      change: Partial<Query> = {},
    ) =>
      service.read({ id: `${prefix}0`, fromSeq, offset }, queryOf(change), () => '').then(parsed),
  };
}

export function textsOf({ passages }: Answer): string[] {
  return passages.flatMap(({ messages }) => messages.map((one) => one.text));
}
