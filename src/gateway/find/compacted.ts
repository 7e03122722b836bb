/**
 * Keeps a chat in its family through a provider's compaction. The program then sends the provider's
 * summary in place of its history, so the request has no answer that the store knows. The
 * conversation that was summarised is therefore indexed by a digest of the summary.
 */
import { hash } from 'node:crypto';
import { isObject, stringFrom, type JsonObject } from '../../base/json.ts';
import { ALL_GROUPS } from '../../catalog/index.ts';
import { tenantOf } from '../../contexts/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { GatewayParts, RunningCall } from '../parts.ts';
import { commonFamily } from './family.ts';
import { nullIfGone } from './stored-conversation.ts';

const MARK_CHARS = 22;

/** The newest compaction block or item of a model's response. */
export function summaryIn(response: JsonObject): JsonObject | undefined {
  const parts = response['output'] ?? response['content'];
  return Array.isArray(parts) ? parts.findLast(isSummary) : undefined;
}

/**
 * Indexes the context by a provider's summary of it. A failure is only logged, because the program
 * has paid for its summary and must get it.
 */
export async function noteSummary(
  { store, logger }: GatewayParts,
  context: string,
  summary: JsonObject,
): Promise<void> {
  const note = async () => {
    const { metadata, retained, last_seq: seq } = await store.typed.info(context, 'linearizable');
    const mark = markOf(summary, tenantOf(context), { ...retained, ...metadata });
    await store.mark(context, [{ seq, marks: [mark] }]);
  };
  await note()
    .catch(nullIfGone)
    .catch((error: unknown) => {
      const fields = { type: 'compaction_not_linked', context_id: context, err: error };
      logger.warn(fields, 'the turns after a compaction will not be in its family');
    });
}

/** The conversations that the request's newest summary was made of. */
export async function summarisedIn(
  { parts, call }: RunningCall,
  messages: readonly ItemMessage[],
): Promise<string[]> {
  const summary = messages.flatMap((message) => message.parts).findLast(isSummary);
  if (summary === undefined) return [];
  const marks = [markOf(summary, call.tenant, call.owner)];
  const hits = await parts.store.marks.find({ groups: ALL_GROUPS, marks }, 'linearizable');
  return hits.map(({ context }) => context);
}

/** The metadata by which a conversation that begins with a summary joins its family. */
export async function familyOfSummary(running: RunningCall, messages: readonly ItemMessage[]) {
  return commonFamily(running, await summarisedIn(running, messages));
}

function isSummary(part: unknown): part is JsonObject {
  return isObject(part) && part['type'] === 'compaction' && textOf(part) !== '';
}

function textOf({ content, encrypted_content: encrypted }: JsonObject): string {
  return stringFrom(content ?? encrypted ?? '');
}

/** The index key of a summary. It matches only within one tenant, application, user and session. */
function markOf(summary: JsonObject, tenant: string, owner: JsonObject): string {
  const scope = ['app', 'user_id', 'session_id'].map((name) => stringFrom(owner[name] ?? ''));
  const text = JSON.stringify(['summary', tenant, scope, textOf(summary)]);
  return hash('sha256', text, 'base64url').slice(0, MARK_CHARS);
}
