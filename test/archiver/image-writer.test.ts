/** The writer of images, on a database that begins and completes only some of them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { writeImages } from '../../archiver/images/writer.ts';
import type { Queryable } from '../../archiver/postgres.ts';
import { created, user } from '../support/contexts-fixture.ts';

const header = created({}, [user()]).head;
const rows = [{ table: 'message', key: 1, value: Uint8Array.of(1) }] as const;
const images = ['a', 'b', 'c'].map((context) => ({ context, image: 1, header, marks: [], rows }));

/** The first statement begins the images, and the last one completes them. */
async function written({ begun, completed }: Record<'begun' | 'completed', string[]>) {
  let statements = 0;
  const query = async () => {
    const contexts = statements++ === 0 ? begun : completed;
    return { rows: contexts.map((context) => ({ context })) };
  };
  const names = await writeImages({ query } as unknown as Queryable, images);
  return names.map(({ context }) => context);
}

test('an image counts only if Postgres has completed it', async () => {
  assert.deepEqual(await written({ begun: ['a', 'b', 'c'], completed: ['a', 'c'] }), ['a', 'c']);
  assert.deepEqual(await written({ begun: ['a', 'b', 'c'], completed: [] }), []);
});

test('an image that Postgres has not begun is not written', async () => {
  assert.deepEqual(await written({ begun: ['b'], completed: ['a', 'b', 'c'] }), ['b']);
});
