/** Random calls of the API. Some are refused, which both stores must do alike. */
import { MODELS, WORDS, type Chat } from './chat.ts';

export type Calls = Readonly<Record<string, (chat: Chat) => Promise<unknown>>>;

const PROVIDERS = ['openai', 'openai-responses', 'anthropic', 'gemini', 'bedrock', 'ai-sdk'];
const WINDOWS = ['', 'full=true', 'budget_tokens=400', 'parts=items', 'turns=true'];
const CLAIM = '0123456789abcdef'.repeat(2);

export function append(chat: Chat): Promise<unknown> {
  return chat.sendWithKey('POST /messages', { messages: chat.messages(chat.dice.between(1, 8)) });
}

/** Some ids repeat, which makes two reports one call. */
export function report(chat: Chat): Promise<unknown> {
  const { dice } = chat;
  const usage = {
    prompt_tokens: dice.between(500, 3000),
    completion_tokens: dice.between(0, 500),
    prompt_tokens_details: {
      cached_tokens: dice.between(0, 400),
      audio_tokens: dice.pick([0, 20]),
    },
  };
  return chat.send('POST /usage', {
    id: `call-${dice.between(1, 6)}`,
    usage,
    ...(dice.chance(0.7) && { version: chat.header?.version }),
    ...(dice.chance(0.5) && { model: dice.pick(MODELS), provider: 'openai' }),
  });
}

export function remove(chat: Chat): Promise<unknown> {
  const seq = chat.seq();
  chat.removedSeqs.push(seq);
  return chat.send(`DELETE /messages/${seq}`);
}

export const WRITES: Calls = {
  append,
  report,
  remove,
  'append with a window': (chat) =>
    chat.send('POST /messages', { messages: chat.messages(2), window: { for: 'openai' } }),
  retry: (chat) => chat.dice.pick(chat.retries)(),
  upsert: (chat) => {
    const message = { id: chat.dice.pick(chat.messageIds), ...chat.message() };
    return chat.send('POST /messages', { message, upsert: true });
  },
  edit: (chat) => chat.send(`PUT /messages/${chat.seq()}`, { message: chat.message() }),
  vote: (chat) =>
    chat.send(`PATCH /messages/${chat.seq()}/metadata`, { metadata: { vote: chat.sentence() } }),
  rewind: (chat) =>
    chat.sendWithKey(`POST /rewind?erase=${chat.dice.chance(0.3)}`, {
      to_seq: chat.seq(),
      messages: chat.messages(1),
    }),
  erase: (chat) => chat.send(`DELETE /messages/${chat.seq()}?erase=true`),
  'erase a removed message': (chat) =>
    chat.send(`DELETE /messages/${chat.recent(chat.removedSeqs, 1)}?erase=true`),
  compact: (chat) =>
    chat.send('POST /compact', {
      replacement: [{ role: 'user', content: chat.text() }],
      ...(chat.dice.chance(0.5) && { keep_from_seq: chat.header?.lastSeq }),
    }),
  async summary(chat) {
    const worker = { ttl_seconds: 1, keep_ratio: 0, shorten: true };
    const { piece } = (await chat.send('POST /summary', { ...worker, claim: CLAIM })).json;
    if (piece) await chat.send('POST /summary', { ...worker, piece, text: chat.sentence() });
  },
  settings: (chat) => chat.send('PUT', chat.settings()),
  title: (chat) => chat.send('PATCH /metadata', { metadata: { title: chat.sentence() } }),
  async draft(chat) {
    const id = chat.dice.name('draft');
    await chat.send('POST /drafts', { id });
    await chat.send(`POST /drafts/${id}`, { offset: 0, chunks: [chat.sentence()] });
    await chat.sendWithKey(`POST /drafts/${id}/finish`, { messages: chat.messages(1) });
  },
  async fork(chat) {
    const id = chat.dice.name('fork');
    await chat.send('POST /fork', { id, ...(chat.dice.chance(0.5) && { at_seq: chat.seq() }) });
    await chat.twins.send(`GET /v1/contexts/${id}/messages`);
    await chat.twins.send(`GET /v1/contexts/${id}/context`);
  },
  'gateway turn': (chat) =>
    chat.sendWithKey('POST /chat/completions', {
      model: 'gpt-4o',
      messages: [{ role: 'user', content: chat.sentence() }],
    }),
  delete: (chat) => chat.send('DELETE'),
  clear: (chat) => chat.send('DELETE ?purge=true&keep_id=true'),
  purge: (chat) => chat.send('DELETE ?purge=true'),
};

export const UNDELETE: Calls = { undelete: (chat) => chat.send('POST /undelete') };

export const READS: Calls = {
  context: (chat) => chat.send('GET'),
  log: (chat) => chat.send(`GET /messages?${chat.dice.pick(['', 'include=all', 'parts=items'])}`),
  'log after a version': (chat) => chat.send(`GET /messages?after_version=${chat.version()}`),
  tail: (chat) => chat.send(`GET /tail?limit=${chat.seq()}&offset=${chat.dice.between(0, 1)}`),
  message: (chat) => chat.send(`GET /messages/${chat.seq()}`),
  'message by id': (chat) => chat.send(`GET /messages/by-id/${chat.dice.pick(chat.messageIds)}`),
  export: (chat) => chat.send('GET /messages', undefined, { accept: 'application/x-ndjson' }),
  file: (chat) => chat.send(`GET /attachments/${chat.recent(chat.files, '0'.repeat(64))}`),
  window: (chat) => chat.send(`GET /context?${chat.dice.pick(WINDOWS)}`),
  'window for a provider': (chat) => chat.send(`GET /context?for=${chat.dice.pick(PROVIDERS)}`),
  'window with cache marks': (chat) => chat.send('GET /context?for=anthropic&cache=5m'),
  'past window': (chat) =>
    chat.send(`GET /context?at_version=${chat.version()}&for=${chat.dice.pick(PROVIDERS)}`),
  explain: (chat) => chat.send(`GET /context?explain=true&fold=${chat.dice.chance(0.5)}`),
  compactions: (chat) => chat.send('GET /compactions'),
  drafts: (chat) => chat.send('GET /drafts'),
  'end of a draft that is gone': (chat) => chat.send('DELETE /drafts/gone'),
  costs: (chat) => chat.send('GET /costs?include=usd'),
  find: (chat) => chat.twins.find(`/v1/contexts/${chat.id}/find?q=${chat.dice.pick(WORDS)}`),
  recall: ({ twins, id, dice }) => twins.send(`GET /v1/recall?context=${id}&q=${dice.pick(WORDS)}`),
  'recall as text': (chat) =>
    chat.twins.send(`GET /v1/recall/read?prefix=chat&id=${chat.id}&from_seq=${chat.seq()}`),
  items: ({ twins, id }) => twins.send(`GET /v1/conversations/${id}/items`),
  stream: (chat) => chat.twins.replay(`/v1/contexts/${chat.id}/stream?cursor=${chat.version()}`),
  listing: ({ twins, id, dice }) =>
    twins.send(`GET /v1/contexts?prefix=${id}&include=${dice.pick(['preview', 'last_message'])}`),
};

/** Reads of all conversations. */
export const OVERVIEWS = [
  'GET /v1/costs?by=day',
  'GET /v1/costs?by=model',
  'GET /v1/costs?by=context',
  'GET /v1/costs?by=metadata.app',
  'GET /v1/costs?by=model&metadata.app=shop',
  'GET /v1/contexts?order=updated_at&include=preview',
  'GET /v1/contexts?order=last_message_at&metadata.app=desk&include=last_message',
];
