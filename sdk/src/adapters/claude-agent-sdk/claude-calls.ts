/** Finds the model calls in entries of a transcript. The Python client has the same rules. */
import type { Client } from '../../client/client.ts';
import type { Context } from '../../client/context.ts';
import type { ContextInfo } from '../../client/types.ts';
import { messageIdOf } from '../contexts.ts';
import { ifExists } from '../history.ts';
import { asUnfinished, type Report } from '../usage.ts';

/** A new entry, and the version before it. */
type Added = { readonly entry: Readonly<Record<string, unknown>>; readonly version: number };
type Call = { readonly uuid: unknown; readonly report: Report };

const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z$/;

/** A call has an entry for each block, and the last has its final usage, unless it was stopped. */
export function callsOf(added: readonly Added[], sessionId: string): Call[] {
  const calls = new Map<string, Call>();
  for (const { entry, version: before } of added) {
    const { type, uuid, timestamp, requestSessionId } = entry;
    const message = (entry['message'] ?? {}) as Report & { readonly stop_reason?: unknown };
    const { model } = message;
    const usage = message.stop_reason === null ? asUnfinished(message.usage) : message.usage;
    const isCopy = 'forkedFrom' in entry || (requestSessionId ?? sessionId) !== sessionId;
    // The program's own notes, such as errors, have the form of answers.
    if (type !== 'assistant' || !usage || model === '<synthetic>' || isCopy) continue;
    const id = String(message.id || uuid || `version-${before}`);
    const version = calls.get(id)?.report.version ?? before;
    const at = TIME.exec(String(timestamp))?.[0];
    // The program chooses the prompt.
    calls.set(id, { uuid, report: { id, version, model, usage, at, calibrate: false } });
  }
  return [...calls.values()];
}

/**
 * Drops the calls that a fork has copied, which some versions of the program do not mark. A fork
 * begins with the same root entry as its original, so the metadata names each transcript's root.
 */
export async function withoutCopies(
  { client, prefix, info }: { client: Client; prefix: string; info: ContextInfo },
  added: readonly Added[],
  calls: readonly Call[],
): Promise<Call[]> {
  const roots = added.flatMap(({ entry }) => (entry['parentUuid'] === null && entry['uuid']) || []);
  const known = info.metadata['claude_fork'] && calls[0] ? [info.metadata['claude_root']] : [];
  let [copies, isFork] = [0, false];
  const has = async (other: Context, { uuid }: Call): Promise<unknown> =>
    ifExists(async () => other.get(await messageIdOf(String(uuid))), null);
  for (const root of [...known, ...roots]) {
    for await (const { id } of client.contexts({ prefix, metadata: { claude_root: `${root}` } })) {
      if (id === info.id) continue;
      isFork = true;
      // Copies come first.
      while (copies < calls.length && (await has(client.context(id), calls[copies]!))) copies++;
    }
  }
  if (roots.length > 0) {
    const metadata = { claude_root: roots.at(-1), claude_fork: isFork || null };
    await client.context(info.id).patchMetadata(metadata);
  }
  return calls.slice(copies);
}
