/**
 * Codec of Mastra's messages. The metadata holds the message as Mastra wrote it. The parts are a
 * copy in the layout of the AI SDK, which the console and windows understand.
 */
import type { MastraDBMessage } from '@mastra/core/memory';
import type { Context } from '../../client/context.ts';
import { ifExists, LAYOUT, layoutOf } from '../history.ts';
import type { Message, NewMessage, NewPart } from '../../client/types.ts';
import { fromVersion4 } from './ai-sdk-4.ts';
import { messageIdOf } from '../contexts.ts';
import { fitsMessage, packRest, PARTS_MAX, preview, unpack } from '../packing.ts';

type Content = MastraDBMessage['content'];
type Head = Omit<MastraDBMessage, 'content'>;
type Layout = { readonly head: Head } & ({ readonly content: Content } | { readonly gzip: string });

/** A message whose files are not loaded yet. */
export interface Row extends Head {
  /** Null if the message was deleted meanwhile. */
  load(): Promise<MastraDBMessage | null>;
}

export async function encode({ content, ...head }: MastraDBMessage): Promise<NewMessage> {
  if (!head.id || !head.threadId || !content || Number.isNaN(new Date(head.createdAt).getTime())) {
    throw new TypeError(
      `Message ${head.id} needs an id, a threadId, content and a valid createdAt.`,
    );
  }
  const fields = { id: await messageIdOf(head.id), role: head.role };
  const parts = (content.parts ?? []).slice(0, PARTS_MAX).map(toPart);
  const message = { ...fields, parts, metadata: { [LAYOUT]: { mastra: { head, content } } } };
  if (fitsMessage(message)) return message;
  const mastra: Layout = { head, gzip: await packRest(content, `Message ${head.id}`) };
  return { ...fields, parts: preview(parts), metadata: { [LAYOUT]: { mastra } } };
}

export function readMessage(context: Context, id: string): Promise<MastraDBMessage | null> {
  return ifExists(async () => decode(await context.get(await messageIdOf(id))), null);
}

/** All messages of a thread, oldest first. Mastra may write them in another order. */
export async function readRows(context: Context): Promise<Row[]> {
  const all = await ifExists(() => Array.fromAsync(context.messages({ attachments: 'links' })), []);
  return all
    .flatMap((stored) => {
      const head = (layoutOf(stored)['mastra'] as Layout | undefined)?.head;
      if (head === undefined) return [];
      const hasLinks = (): boolean => JSON.stringify(stored.metadata).includes('/attachments/');
      const load: Row['load'] = () => (hasLinks() ? readMessage(context, head.id) : decode(stored));
      return [{ ...head, createdAt: new Date(head.createdAt), load }];
    })
    .sort(byCreation);
}

export function byCreation(a: Head, b: Head): number {
  return a.createdAt.getTime() - b.createdAt.getTime();
}

async function decode(stored: Message): Promise<MastraDBMessage | null> {
  const layout = layoutOf(stored)['mastra'] as Layout | undefined;
  if (layout === undefined) return null;
  const content = 'gzip' in layout ? await unpack<Content>(layout.gzip) : layout.content;
  return { ...layout.head, createdAt: new Date(layout.head.createdAt), content };
}

function toPart(part: Content['parts'][number]): NewPart {
  switch (part.type) {
    case 'text':
      return { type: 'text', text: part.text };
    case 'reasoning':
    case 'tool-invocation':
      return fromVersion4({ ...part });
    case 'file': {
      const isUrl = /^\w+:/.test(part.data);
      const url = isUrl ? part.data : `data:${part.mimeType};base64,${part.data}`;
      return { type: 'file', mediaType: part.mimeType, url };
    }
    case 'source':
      return { type: 'source-url', url: part.source.url, title: part.source.title };
    default:
      return { ...part };
  }
}
