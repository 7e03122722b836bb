/** One node and one packed client for all tests of this folder, as both take seconds to start. */
import { createServer } from 'node:http';
import { freePort, listen } from '../support/ports.ts';
import { call, ClusterProcesses } from '../support/processes.ts';
import { given, type Place } from './cases.ts';
import { importClient, packClient } from './package.ts';

export const KEY = 'a-key-of-24-characters-x';
// Clients that are made without a key use this one.
process.env['FASTPACA_API_KEY'] = KEY;

export const [app, cluster] = await Promise.all([packClient(), ClusterProcesses.start(1, { FASTPACA_API_KEY: KEY, FASTPACA_TENANT_LIMITS: 'small.contexts=1' })]);
export const { url } = cluster.node(0);
export const sdk = await importClient(app);

/** Restarts the node for tests in other processes, and in a browser. */
const restarts = createServer(async (_, response) => {
  const node = cluster.node(0);
  await node.restart('SIGKILL');
  response.writeHead(204, { 'access-control-allow-origin': '*' }).end();
});
const restartPort = await listen(restarts.unref());

const place: Omit<Place, 'run'> = { url, key: KEY, closed: `http://127.0.0.1:${await freePort()}`, restart: `http://127.0.0.1:${restartPort}` };
export const placeOf = (run: string): Place => ({ run, ...place });
export const { client } = given(sdk, placeOf('node'));

/** The open drafts of a context, as JSON. */
export async function draftsOf(id: string): Promise<string> {
  return (await call(`${url}/v1/contexts/${id}/drafts`, 'GET', undefined, { authorization: `Bearer ${KEY}` })).text;
}
