/** A store with a stand-in model, and programs that call it at the URL of an application. */
import { say, type Seen } from '../../support/model/index.ts';
import { call, until } from '../../support/processes.ts';
import { startGateway } from '../calls/setup.ts';

export interface Message {
  readonly role: string;
  readonly content: string;
}

export const system = (content: string): Message => ({ role: 'system', content });
export const assistant = (content: string): Message => ({ role: 'assistant', content });
/** Long enough to tell its conversation. */
export const telling = (name: string) => `${name}, on the matter that was asked about.`;

export async function startApps(options: Parameters<typeof startGateway>[0] = {}) {
  const gateway = await startGateway(options);
  const { model, url, get, stored } = gateway;
  const post = (app: string, body: object, headers = {}) =>
    call(`${url}/v1/apps/${app}/chat/completions`, 'POST', { model: 'gpt-4o', ...body }, headers);
  const apps = {
    ...gateway,
    post,
    last: () => model.seen.at(-1) as Seen,
    /** Returns the history with the answer `text`. */
    async ask(
      app: string,
      messages: readonly Message[],
      text: string,
      headers = {},
    ): Promise<Message[]> {
      model.next.push((seen) => say(seen, text));
      const { status, text: body } = await post(app, { messages }, headers);
      if (status !== 200) throw new Error(body);
      return [...messages, assistant(text)];
    },
    /** The contexts of an application, the longest first. */
    async contextsOf(app: string) {
      const { json } = await call(`${url}/v1/contexts?limit=100&metadata.app=${app}`);
      const listed = json['contexts'] as {
        id: string;
        metadata: Record<string, string>;
        last_seq: number;
        forked_from?: { id: string };
      }[];
      const read = listed.map(async (context) => ({
        ...context,
        texts: await stored(context.id),
        calls: (await get(`${context.id}/costs?limit=1000`))['calls'] as { status: string }[],
      }));
      return (await Promise.all(read)).toSorted((a, b) => b.texts.length - a.texts.length);
    },
    /** Starts a call whose model waits. `end` lets it answer. */
    async hold(app: string, messages: readonly Message[], headers = {}) {
      const arrived = Promise.withResolvers<Seen>();
      model.next.push(arrived.resolve);
      const answer = post(app, { messages }, headers);
      const seen = await arrived.promise;
      const question = messages.at(-1)?.content;
      await until('the question is stored', async () =>
        (await apps.contextsOf(app)).some(({ texts }) => texts.at(-1) === question),
      );
      const end = (text: string) => {
        say(seen, text);
        return answer;
      };
      return { answer, end };
    },
  };
  return apps;
}
