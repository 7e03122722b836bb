/** Subjects of the AI SDK and the OpenAI Agents SDK. */
import { MemorySession } from '@openai/agents';
import { pruneMessages, type ModelMessage } from 'ai';
import { PartRole, RoleKind, type PartInfo } from '../../src/contexts/index.ts';
import type { Subject } from './bill.ts';
import type { Entry, Shown } from './conversation.ts';
import { leastLimit, play } from './history.ts';

/** The fields that pruneMessages reads. It passes the others through. */
interface Prunable {
  readonly role: string;
  readonly entry: Entry;
  readonly content: readonly { type: string; toolCallId: string; part: PartInfo }[];
}

function typeOf({ role }: PartInfo): string {
  if (role === PartRole.call) return 'tool-call';
  return role === PartRole.result ? 'tool-result' : 'text';
}

function prunable(entry: Entry): Prunable {
  const { parts, roleKind } = entry.message;
  const content = parts.map((part) => ({
    type: typeOf(part),
    toolCallId: `${entry.visit} ${part.callId}`,
    part,
  }));
  if (roleKind === RoleKind.assistant) return { role: 'assistant', entry, content };
  return {
    role: parts.some(({ role }) => role === PartRole.result) ? 'tool' : 'user',
    entry,
    content,
  };
}

function shownOf({ entry, content }: Prunable): Shown {
  const { parts, partsText } = entry.message;
  if (content.length === parts.length) return entry;
  return {
    key: `${entry.key} ${content.length}`,
    tokens: content.reduce((sum, { part }) => sum + part.tokens, 0),
    text: Buffer.concat(
      content.map(({ part }) => partsText.subarray(part.start, part.end)),
    ).toString(),
  };
}

export const SDK_SUBJECTS: readonly Subject[] = [
  {
    name: 'AI SDK, `pruneMessages`',
    calls: (setting) =>
      play(setting, {
        messageOf: prunable,
        shown: shownOf,
        shorten(history, least) {
          const messages = history as unknown as ModelMessage[];
          const pruned = pruneMessages({
            messages,
            toolCalls: `before-last-${least.length}-messages`,
          });
          return { history: pruned as unknown as Prunable[] };
        },
      }),
  },
  {
    name: 'Agents SDK, session limit',
    async *calls(setting) {
      const { log, calls, opening } = setting.conversation;
      const limit = leastLimit(setting, (least) => least.length);
      const session = new MemorySession();
      for (const [number, end] of calls.entries()) {
        // The session only counts items, so one item stands for each message.
        const added = log.slice(calls[number - 1] ?? opening.length, end);
        await session.addItems(added.map(({ key }) => ({ id: key, role: 'user', content: '' })));
        const items = await session.getItems(limit);
        yield { prompt: [...opening, ...items.flatMap(({ id }) => log[Number(id)] ?? [])] };
      }
    },
  },
];
