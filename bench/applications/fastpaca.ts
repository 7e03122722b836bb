/** Applications on the store, through the JavaScript client of the checkout that is measured. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Sdk from '../../sdk/src/index.ts';
import type { Application, Connection } from './types.ts';
import { batches, BUDGET_TOKENS, Workload, type ChatMessage } from './workload.ts';

export const TURN_SETTINGS = {
  token_budget: BUDGET_TOKENS,
  trigger_ratio: 1,
  policy: { strategy: 'last_n', config: { limit: 2000, target_ratio: 0.5 } },
} as const;

const WIDE_SETTINGS = {
  token_budget: 1_000_000,
  policy: { strategy: 'last_n', config: { limit: 400 } },
};

export function loadSdk(root: string): Promise<typeof Sdk> {
  return import(pathToFileURL(join(root, 'sdk/src/index.ts')).href);
}

export function toParts({
  role,
  content,
  tool_calls,
  tool_call_id,
}: ChatMessage): Sdk.MessageInput {
  if (tool_call_id) return { role, parts: [{ type: 'tool_result', tool_call_id, content }] };
  const calls = tool_calls?.map(({ id, function: { name, arguments: json } }) => ({
    type: 'tool_call',
    id,
    name,
    arguments: JSON.parse(json),
  }));
  return { role, parts: calls ?? [{ type: 'text', text: content }] };
}

/** Earlier versions refuse or ignore the option. */
async function appendsWithWindow(chat: Sdk.Context, message: Sdk.MessageInput): Promise<boolean> {
  try {
    return 'window' in (await chat.append(message, { window: { for: 'openai' } }));
  } catch (error) {
    if (error instanceof Error && 'status' in error && error.status === 400) return false;
    throw error;
  }
}

export async function turns(connection: Connection): Promise<Application> {
  const client = (await loadSdk(connection.root)).createClient({ baseUrl: connection.urls });
  const workload = new Workload(connection.messageBytes);
  const question = (): Sdk.MessageInput => toParts(workload.question());
  const hasWindow = await appendsWithWindow(
    client.context('bench-probe', TURN_SETTINGS),
    question(),
  );
  const ask = async (chat: Sdk.Context): Promise<Sdk.ProviderWindow> => {
    if (hasWindow) return (await chat.append(question(), { window: { for: 'openai' } })).window;
    const window = await chat.window({ for: 'openai' });
    await chat.append(question());
    return window;
  };
  return {
    note:
      'Windows fill 50 to 100% of the budget.' +
      (hasWindow ? '' : ' This version reads the window in a call of its own.'),
    async fill(id, length) {
      const chat = client.context(id, TURN_SETTINGS);
      for (const batch of batches(workload.history(length))) await chat.append(batch.map(toParts));
    },
    async perform(id) {
      const chat = client.context(id);
      const { messages } = await ask(chat);
      await chat.append(workload.answer().map(toParts));
      return messages.length;
    },
  };
}

/** By default, its window is cut only by a limit of 400 messages. */
export async function createContext(
  client: Sdk.Client,
  id: string,
  body: object = WIDE_SETTINGS,
): Promise<Sdk.Context> {
  await client.request({ method: 'PUT', path: `/contexts/${id}`, body });
  return client.context(id);
}

/** Each client knows one node, and the clients take turns. */
export function unroutedAppends(connection: Connection): Promise<Application> {
  return appends(connection, false);
}

export async function appends(connection: Connection, isRouted = true): Promise<Application> {
  const { createClient } = await loadSdk(connection.root);
  const routed = createClient({ baseUrl: connection.urls });
  const clients = isRouted ? [routed] : connection.urls.map((baseUrl) => createClient({ baseUrl }));
  const workload = new Workload(connection.messageBytes);
  let calls = 0;
  return {
    async fill(id, length) {
      const chat = await createContext(routed, id);
      for (const batch of batches(workload.history(length))) await chat.append(batch.map(toParts));
    },
    async perform(id) {
      const client = clients[calls++ % clients.length] ?? routed;
      await client.context(id).append(toParts(workload.question()));
      return 0;
    },
  };
}
