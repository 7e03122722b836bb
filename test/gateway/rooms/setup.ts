/** Rooms on a gateway, and programs that speak in them. */
import type { Api } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { startGateway } from '../calls/setup.ts';

export const APIS: readonly Api[] = ['chat', 'responses', 'messages'];
const PATHS = { chat: 'chat/completions', responses: 'responses', messages: 'v1/messages' };

export interface Stored {
  readonly seq: number;
  readonly author?: string;
  readonly parts: readonly { readonly text?: string }[];
}

export interface Asking {
  readonly api?: Api;
  readonly headers?: Record<string, string> | undefined;
  readonly fields?: object;
}

/** A text that begins with A is an answer, with S a system prompt, and any other a question. */
export function messageOf(text: string | object): object {
  if (typeof text !== 'string') return text;
  return { role: { A: 'assistant', S: 'system' }[text.charAt(0)] ?? 'user', content: text };
}

export async function startRooms(env = {}, headers = {}) {
  const { model, url } = await startGateway({ env });
  let roomCount = 0;

  async function openRoom(settings: object = {}) {
    const id = `room-${roomCount++}`;
    const send = (method: string, path: string, body?: object, own = {}) =>
      call(`${url}/v1/contexts/${id}${path}`, method, body, { ...headers, ...own });
    await send('PUT', '', settings);
    model.next = [];

    /** `person` '' names nobody. */
    function ask(person: string, texts: readonly (string | object)[], asking: Asking = {}) {
      const { api = 'chat', fields } = asking;
      const named = api === 'messages' ? { metadata: { user_id: person } } : { user: person };
      const body = {
        model: 'gpt-4o',
        [api === 'responses' ? 'input' : 'messages']: texts.map(messageOf),
        ...(person !== '' && named),
        ...fields,
      };
      return send('POST', `/${PATHS[api]}`, body, asking.headers);
    }

    const post = (person: string, text: string | object) =>
      send(
        'POST',
        '/messages',
        { message: messageOf(text) },
        person && { 'fastpaca-user': person },
      );
    const stored = async () =>
      (await send('GET', '/messages?limit=1000')).json['messages'] as Stored[];
    /** Such as `ada:Q1`. */
    const log = async () =>
      (await stored()).map(({ author = '', parts }) => `${author}:${parts[0]?.text ?? '…'}`);
    return { id, send, ask, post, stored, log };
  }

  return { model, url, openRoom };
}
