/** Live answers as drafts, through the JavaScript client with its defaults. */
import { loadSdk } from '../applications/fastpaca.ts';
import { QUESTION, type Chunk } from './turn.ts';
import type { Connection, LiveApplication } from '../applications/types.ts';

export async function open({ urls, root }: Connection): Promise<LiveApplication> {
  const client = (await loadSdk(root)).createClient({ baseUrl: urls });
  return async (turn) => {
    const chat = client.context(turn.id);
    await chat.append({ role: 'user', content: QUESTION }, { window: { for: 'openai' } });
    const draft = await chat.draft().open();
    const read = async (): Promise<void> => {
      for await (const chunk of chat.draft(draft.id).stream())
        turn.reader.read((chunk as Chunk).delta);
    };
    const write = async (): Promise<void> => {
      // A chunk that cannot be stored also fails `finish`.
      const content = await turn.generate((chunk) => void draft.add(chunk).catch(() => undefined));
      await draft.finish({ role: 'assistant', content });
    };
    await Promise.all([read(), write()]);
  };
}
