/**
 * Restores beside erasures. Each guest shares a room with the host, and owns a conversation. Both
 * are backed up and purged. She is then erased before, during or after their restore.
 */
import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { listen } from '../../support/ports.ts';
import { call } from '../../support/processes.ts';
import { execute } from '../../support/programs.ts';
import { Client } from '../client.ts';
import { textMarksIn, type Marker } from '../markers.ts';
import { awaitUpgrade } from '../site.ts';
import { command } from '../workload.ts';

/** A backup reads all groups, so one serves several restores. */
const GUESTS = 4;
/** Each conversation takes a lookup, a claim, a check and a last step. */
const RESTORE_CALLS = 8;
/** The times for which a call of the restore may wait for the erasure that it has set off. */
const HEAD_STARTS_MS = [0, 50, 300, 3000];

interface Visit {
  readonly guest: string;
  readonly room: string;
  readonly own: string;
  /** Her questions and their answers. */
  readonly hers: readonly Marker[];
  readonly others: readonly Marker[];
}

export async function restoreBesideErasures(client: Client, isOver: () => boolean): Promise<void> {
  const { site, tenant } = client;
  const folder = `${site.cluster.dir}/backup-${tenant}`;
  await awaitUpgrade(site);
  while (!isOver()) {
    const visits = await Promise.all(Array.from({ length: GUESTS }, () => visit(client)));
    await command(client, 'backup', folder);
    await Promise.all(visits.flatMap(({ room, own }) => [purge(client, room), purge(client, own)]));
    // A late purge would take what is restored.
    await client.settle();
    for (const each of visits) if (!isOver()) await race(client, each, folder);
    await rm(folder, { recursive: true });
  }
}

async function visit(client: Client): Promise<Visit> {
  const { site, tenant, dice } = client;
  const guest = dice.name('guest');
  const [room, own] = [`room-of-${guest}`, `chat-of-${guest}`];
  const ask = async (id: string, person: string, hasFile: boolean): Promise<Marker[]> => {
    const markers = [site.markers.create(tenant, hasFile), site.markers.create(tenant, false)];
    for (const [at, marker] of markers.entries()) {
      const isQuestion = at === 0;
      const writer = new Client(site, tenant, dice);
      writer.person = isQuestion ? person : null;
      marker.holders.add(client);
      const message = { ...marker.message, role: isQuestion ? 'user' : 'assistant' };
      const path = `/v1/contexts/${id}/messages`;
      await writer.send(['POST', path, { create: {}, message }, marker.id], 200, 201);
    }
    return markers;
  };
  const others = await ask(room, 'host', false);
  const hers = await ask(room, guest, true);
  others.push(...(await ask(room, 'host', false)));
  hers.push(...(await ask(own, guest, false)));
  return { guest, room, own, hers, others };
}

function purge(client: Client, id: string): Promise<void> {
  return client.erase(`/v1/contexts/${id}?purge=true`);
}

/** Once her erasure is complete, every answer and every search of the disks looks for her words. */
async function race(client: Client, { guest, room, own, hers, others }: Visit, folder: string) {
  const { journal, dice } = client;
  let erasure: Promise<void> | undefined;
  const erase = (): Promise<void> =>
    (erasure ??= journal.watch(
      client.erase(`/v1/contexts?purge=true&user=${guest}`).then(() => {
        for (const marker of hers) marker.release(client, true);
      }),
    ));
  const readRoom = (...statuses: number[]) =>
    client.send(['GET', `/v1/contexts/${room}/messages?include=all`], ...statuses);

  const erasedAt = dice.between(0, RESTORE_CALLS);
  if (erasedAt === 0) await erase();
  let calls = 0;
  const report = await restore(client, [folder, '--context', room, own], async () => {
    if (++calls === erasedAt) {
      await Promise.race([erase(), journal.sleep(dice.pick(HEAD_STARTS_MS))]);
      journal.count('erasure during a restore');
    }
    void journal.watch(readRoom(200, 404));
  });
  await erase();
  if (report.includes('"erased_count"')) journal.count('restore leaves out a person');

  const shown = textMarksIn((await readRoom(200)).text).join();
  const kept = others.map((marker) => marker.text).join();
  assert.ok(shown === kept, `${room} is restored with ${shown} in place of ${kept}`);
  await client.send(['GET', `/v1/contexts/${own}`], 404);
  await purge(client, room);
  for (const marker of others) marker.release(client, true);
}

/**
 * Runs the command through a proxy until it has dealt with each conversation, and returns its
 * report. `beforeCall` runs before each of its calls is passed on.
 */
async function restore(client: Client, args: string[], beforeCall: () => Promise<void>) {
  const { site, journal, dice, tenant } = client;
  const proxy = createServer((request, response) => {
    const pass = async (): Promise<void> => {
      const body = await text(request);
      if (body !== '') await beforeCall();
      const url = dice.pick(site.nodes).url + request.url;
      const answer = await call(url, request.method, body || undefined);
      response.writeHead(answer.status, { 'content-type': 'application/json' }).end(answer.text);
    };
    pass().catch(() => response.destroy());
  });
  const env = { FASTPACA_URL: `http://127.0.0.1:${await listen(proxy.unref())}` };
  const line = ['restore', ...args, '--tenant', tenant, '--json'];
  let report = '';
  await journal.until(`fastpaca ${line.join(' ')}`, async () => {
    const { code, out, err } = await execute('cli/fastpaca.js', line, {
      cwd: site.cluster.dir,
      env,
    });
    journal.note(`fastpaca ${line.join(' ')}: ${code} ${JSON.stringify(out + err)}`);
    report += out;
    // An earlier run may have restored a conversation before it failed.
    return out.match(/"status":"(restored|erased|exists)"/g)?.length === 2;
  });
  proxy.close().closeAllConnections();
  return report;
}
