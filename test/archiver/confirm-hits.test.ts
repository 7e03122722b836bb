/** A search in an archive that is not up to date shows only hits that the nodes confirm. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ArchiveSearch, type ArchivedHit } from '../../archiver/search.ts';
import type { Command } from '../../src/contexts/index.ts';
import type { ReadVerb } from '../../src/queries/index.ts';
import { read } from '../../src/reads/replica-reads.ts';
import { Search } from '../../src/search/index.ts';
import * as fixture from '../support/contexts-fixture.ts';
import { KeptLog } from '../support/archive/memory-archive.ts';

const NOW = 1_700_000_000_000;
const ORIGIN = { editedAt: null, createdAt: NOW, incarnation: 0 };
const HIT = { context: 'c', seq: 1, score: 1, insertedAt: NOW, snippet: 'hello', origin: ORIGIN };
const label = (user_id: unknown) =>
  fixture.put({ metadataText: Buffer.from(JSON.stringify({ user_id })) });
const edit = (change: object): Command => {
  const target = { context: 'c', seq: 1, idText: new Uint8Array(), ifVersion: -1, model: '' };
  return { type: 'edit', ...target, message: null, erase: false, ...change };
};

interface Difference {
  /** The archive lacks it. */
  readonly command?: Command;
  readonly hit?: Partial<ArchivedHit>;
}

async function search({ command, hit }: Difference, isUpToDate = false): Promise<string> {
  const rows = new fixture.MemoryRows();
  for (const each of [label('ann'), fixture.append([fixture.user(), fixture.user()])])
    rows.run(each, NOW);
  if (command !== undefined) assert.equal(fixture.codeOf(rows.run(command, NOW + 1).reply), 'ok');
  const pool = { query: async () => ({ rows: [{ ...HIT, ...hit }] }) } as never;
  const options = { log: new KeptLog(), random: () => 0.5, isUpToDate: async () => isUpToDate };
  const archive = new ArchiveSearch({ ...options, pool, indexer: pool });
  const reads = { read: async (id: string, verb: ReadVerb) => read(rows, id, verb, {} as never) };
  const service = new Search(archive, 2, { reads, timeoutMs: 60_000 } as never);
  const query = { text: 'hello', prefix: '', limit: 9, cursor: null };
  return (await service.page({ ...query, metadata: [['user_id', 'ann']] })).toString();
}

const DOUBTFUL: Record<string, Difference> = {
  'an erased message': { command: edit({ erase: true }) },
  'a former content': {
    command: edit({ message: fixture.message('user', [fixture.text('other')]) }),
  },
  'a former owner': { command: label('bob') },
  'a label that has become an object': { command: label({ toString: 1 }) },
  'a label that has become a list': { command: label(['ann']) },
  'an unknown context': { hit: { context: 'unknown' } },
  'an unknown message': { hit: { seq: 3 } },
  'another message at its place': { hit: { insertedAt: NOW + 1 } },
  'another context with its id': { hit: { origin: { ...ORIGIN, createdAt: NOW - 1 } } },
  'another life of its context': { hit: { origin: { ...ORIGIN, incarnation: 5 } } },
};

for (const [name, difference] of Object.entries(DOUBTFUL)) {
  test(`a search that would show ${name} is refused`, async () => {
    await assert.rejects(search(difference), { code: 'archive_unavailable' });
  });
}

test('a search answers with messages that the nodes have, whatever else has changed', async () => {
  const expected = await search({}, true);
  assert.match(expected, /"snippet":"hello"/);
  const edited = { origin: { ...ORIGIN, editedAt: NOW + 1 } };
  for (const difference of [
    {},
    { command: edit({ seq: 2, erase: true }) },
    { command: fixture.TOMBSTONE },
    { command: edit({ message: fixture.message('user', [fixture.text('other')]) }), hit: edited },
  ])
    assert.equal(await search(difference), expected);
});

test('an archive that is up to date needs no confirmation', async () => {
  assert.match(await search({ hit: { context: 'unknown' } }, true), /"context":"unknown"/);
});
