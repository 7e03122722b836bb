/** Runs the worker of docs/changes.md, as it is printed, against a node. */
import assert from 'node:assert/strict';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { createClient } from '../../sdk/src/index.ts';
import { newDirectory } from '../storage/stores.ts';
import { call, startCluster, until } from '../support/processes.ts';
import { ROOT } from '../support/programs.ts';

const { url } = (await startCluster(1, {})).node(0);
const client = createClient({ baseUrl: url });
const page = readFileSync(join(ROOT, 'docs/changes.md'), 'utf8');
const recipe = /## A worker.*?```js\n(.*?)```/s.exec(page)?.[1] ?? assert.fail('no recipe');

/** The recipe's `client` and `index`. `doomed` is purged just before the worker reads its second message. */
const PREAMBLE = `
import { createClient } from ${JSON.stringify(join(ROOT, 'sdk/src/index.ts'))};
const client = createClient({
  baseUrl: '${url}',
  async fetch(target, options) {
    const doomed = '${url}/v1/contexts/doomed';
    if (String(target).includes('/doomed/messages') && (await fetch(doomed + '/messages/2')).ok) {
      await fetch(doomed + '?purge=true', { method: 'DELETE' });
    }
    return fetch(target, options);
  },
});
let copies = {};
const set = (next) => void process.send((copies = next));
const index = {
  replace: (id, messages) => set({ ...copies, [id]: messages.map(({ parts }) => parts[0].text) }),
  remove: (id) => set({ ...copies, [id]: undefined }),
  clear: () => set({}),
};
`;

const folder = newDirectory();
writeFileSync(join(folder, 'worker.mjs'), PREAMBLE + recipe);
const worker = fork(join(folder, 'worker.mjs'), { cwd: folder, execArgv: [] });
const exited = once(worker, 'exit');
after(() => worker.kill() && exited);
let copies: unknown = {};
worker.on('message', (message) => (copies = message));

const untilCopies = (expected: Record<string, string[]>) =>
  until(
    `the copies are ${JSON.stringify(expected)}`,
    async () => {
      assert.equal(worker.exitCode, null, 'the worker has ended');
      return isDeepStrictEqual(copies, expected);
    },
    undefined,
    async () => JSON.stringify(copies),
  );

const asked = (content: string) => ({ role: 'user', content });
const say = (person: string, id: string, text: string) =>
  client.forUser(person).context(id, {}).append(asked(text));

test('the worker sees edits and removals of earlier messages', async () => {
  for (const text of ['one', 'two', 'three']) await say('ada', 'chat', text);
  await say('bob', 'other', 'not hers');
  await untilCopies({ chat: ['one', 'two', 'three'] });
  const chat = client.forUser('ada').context('chat');
  await chat.replace(1, asked('edited'));
  await untilCopies({ chat: ['edited', 'two', 'three'] });
  await chat.remove(2);
  await untilCopies({ chat: ['edited', 'three'] });
  await client.deleteContext('chat');
  await untilCopies({});
});

test('the worker survives a purge between the feed and its read', async () => {
  await say('ada', 'doomed', 'one');
  await untilCopies({ doomed: ['one'] });
  await say('ada', 'doomed', 'two');
  await untilCopies({});
  await say('ada', 'later', 'three');
  await untilCopies({ later: ['three'] });
  await client.deleteContext('later', { purge: true });
  await untilCopies({});
});

test('the worker drops a room that is no longer hers', async () => {
  await say('bob', 'room', 'his');
  await say('ada', 'room', 'hers');
  await untilCopies({ room: ['his', 'hers'] });
  const erasure = `${url}/v1/contexts?purge=true&user=ada`;
  await until('the erasure', async () => (await call(erasure, 'DELETE')).status === 204);
  await untilCopies({});
});
