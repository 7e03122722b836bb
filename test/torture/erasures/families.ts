/**
 * Erasures of a family. A user edits an early question, so that the gateway forks her chat. Support
 * then erases a message, and later the chat, each by the id of one member. Her other chat must stay.
 */
import assert from 'node:assert/strict';
import { awaitUpgrade } from '../site.ts';
import type { AppProgram } from '../gateway/app-program.ts';
import { askAfter } from '../gateway/app-workload.ts';
import { linesOf, readLog } from '../gateway/chat-checks.ts';
import { APIS, Chat } from '../gateway/chat.ts';

const EXCHANGES = 4;
/** The messages before the edited question, which all members have. */
const SHARED = 4;

export async function eraseFamilies(program: AppProgram, isOver: () => boolean): Promise<void> {
  const { dice, tenant, journal } = program;
  await awaitUpgrade(program.site);
  while (!isOver()) {
    const user = dice.name('user');
    const style = { tenant, user, api: dice.pick(APIS), history: 'whole history' } as const;
    const chat = new Chat({ ...style, id: dice.name('chat') });
    const other = new Chat({ ...style, id: dice.name('chat') });
    const otherPath = await program.checkHistory(await askAfter(program, other, []));
    for (let i = 0; i < EXCHANGES; i++) await askAfter(program, chat, chat.messages);
    const edited = await askAfter(program, chat, chat.messages.slice(0, SHARED));
    const last = await program.checkHistory(edited);
    await program.awaitCalls([chat, other]);

    const members = await keepOnlyFamily(program, chat, last);
    await eraseMessage(program, chat, members);
    await program.erase(`${dice.pick(members)}?purge=true`);
    for (const marker of chat.markers) marker.release(chat, true);
    for (const path of members) await program.send(['GET', path], 404);
    const kept = linesOf(await readLog(program, { path: otherPath }));
    assert.ok(
      kept === linesOf(other.messages),
      `${other.name} has lost messages with ${chat.name}`,
    );
    if (members.length > 1) journal.count('family purged');

    await program.erase(`/v1/contexts?user=${user}&purge=true`);
    for (const marker of other.markers) marker.release(other, true);
  }
}

/**
 * Returns the paths of the family of `path`. Purges the chat's other contexts, which a repeated
 * first turn may have begun.
 */
async function keepOnlyFamily(program: AppProgram, chat: Chat, path: string): Promise<string[]> {
  const { json } = await program.send(['GET', `/v1/contexts?user=${chat.user}&limit=1000`], 200);
  const listed = json['contexts'] as { id: string; metadata: { root_context?: string } }[];
  const roots = new Map(
    listed.map(({ id, metadata }) => [`/v1/contexts/${id}`, metadata.root_context ?? id]),
  );
  const members = [...roots.keys()].filter((each) => roots.get(each) === roots.get(path));
  for (const stray of new Set(roots.keys()).difference(new Set(members))) {
    const log = linesOf(await readLog(program, { path: stray }, '&include=all'));
    const isOfChat = chat.markers.values().some((marker) => log.includes(marker.text));
    if (isOfChat) await program.erase(`${stray}?purge=true&family=false`);
  }
  return members;
}

/** Erases a shared message in one member. Every member must lose that message, and no other. */
async function eraseMessage(program: AppProgram, chat: Chat, members: readonly string[]) {
  const { dice, journal } = program;
  const { content, marker } = dice.pick(chat.messages.slice(0, SHARED));
  const readLogs = () => Promise.all(members.map((path) => readLog(program, { path })));
  const before = await readLogs();
  const copies = before.flatMap((log, at) =>
    log.filter((message) => message.content === content).map(({ seq }) => ({ seq, at })),
  );
  const { seq, at } = dice.pick(copies);
  const path = members[at] ?? assert.fail();
  await program.send(['DELETE', `${path}/messages/${seq}?erase=true`], 200, 202);
  await journal.until(`the erasure in ${chat.name}`, async () => {
    const { json } = await program.send(['GET', path], 200);
    return json['erasing'] !== true;
  });
  marker.release(chat, false);
  const others = before.map((log) => log.filter((message) => message.content !== content));
  const [found, expected] = [await readLogs(), others].map((logs) =>
    logs.map(linesOf).join('\n\n'),
  );
  assert.ok(found === expected, `the family of ${chat.name} has\n${found}\n\nand not\n${expected}`);
  if (copies.length > 1) journal.count('message erased in a family');
  await program.settle();
}
