/** The routes by which people write. Each makes its calls, and tells the oracle what it has written. */
import assert from 'node:assert/strict';
import { randomBytes, randomUUID } from 'node:crypto';
import { say, type Api } from '../../support/model/index.ts';
import { Conversation, NOBODY, type Turn, type Word } from './rules.ts';
import { textOf, type Headers, type Site } from './site.ts';

export interface Writer {
  readonly site: Site;
  readonly person: string;
}
export type Write = (writer: Writer, conversation: Conversation) => Promise<unknown>;

const APIS = ['chat', 'responses', 'messages'] as const;
/** Small windows, so that messages are summarised and trimmed. */
export const SUMMARISED = {
  token_budget: 4000,
  policy: { strategy: 'summary', config: { limit: 4 } },
};
export const TRIMMED = { policy: { strategy: 'last_n', config: { limit: 4 } } };
const SETTINGS = [{}, TRIMMED, SUMMARISED];
/** Above the size from which a file is stored apart. */
const FILE_BYTES = 50_000;

export const question = (marker: string) => ({ role: 'user', content: textOf(marker) });
export const answer = (marker: string) => ({ role: 'assistant', content: textOf(marker) });
const keyed = (headers: Headers = {}) => ({ ...headers, 'idempotency-key': randomUUID() });
const messagesOf = (turn: Turn) => [question(turn.question), answer(turn.answer)];

/** `ofAnswer`: how the answer differs from one that she writes herself. */
function newTurn(
  writer: Writer,
  to: Conversation,
  kind: string,
  ofAnswer: Partial<Word> = {},
): Turn {
  const { site, person } = writer;
  const turn = { question: site.marker(kind), answer: site.marker(`${kind}answer`) };
  to.ask(turn.question, person);
  to.add(turn.answer, person, ofAnswer);
  to.turns.push(turn);
  return turn;
}

async function seqOf(site: Site, { id }: Conversation, marker: string): Promise<number> {
  const { text } = await site.ok(`GET /contexts/${id}/messages?limit=1000&attachments=links`);
  const messages: { seq: number }[] = JSON.parse(text).messages;
  const found = messages.find((message) => JSON.stringify(message).includes(marker));
  return found?.seq ?? assert.fail(`${id} lacks ${marker}`);
}

/** `named`: the program makes her its `user_id`. */
export async function create(writer: Writer, { named = false } = {}): Promise<Conversation> {
  const { site, person } = writer;
  const metadata = named ? { user_id: person } : {};
  const settings = { ...site.pick(SETTINGS), metadata };
  const route = site.pick(['put', 'append', 'conversations']);
  const headers = await site.as(person);
  const made =
    route === 'conversations' && (await site.ok('POST /conversations', { metadata }, headers));
  const conversation = site.track(person, made ? String(made.json['id']) : undefined);
  if (named) conversation.name(person);
  if (route !== 'append') await site.ok(`PUT /contexts/${conversation.id}`, settings, headers);
  const body = { create: settings, messages: messagesOf(newTurn(writer, conversation, 'first')) };
  await site.ok(`POST /contexts/${conversation.id}/messages`, body, keyed(headers));
  return conversation;
}

/** The backend creates it with a system prompt, and then the person asks. */
export async function createByBackend(
  writer: Writer,
  { greets = false } = {},
): Promise<Conversation> {
  const { site } = writer;
  const conversation = site.track(NOBODY);
  const prompt = site.marker('system');
  conversation.add(prompt, NOBODY, { isOptional: true });
  const messages = [{ role: 'system', content: textOf(prompt) }];
  if (greets) {
    conversation.greeting = site.marker('greeting');
    conversation.add(conversation.greeting, NOBODY);
    messages.push(answer(conversation.greeting));
  }
  const body = { create: site.pick(SETTINGS), messages };
  await site.ok(`POST /contexts/${conversation.id}/messages`, body, keyed());
  await site.pick([append, answerByBackend])(writer, conversation);
  return conversation;
}

/** Sent twice, as after a lost answer. */
export const append: Write = async (writer, to) => {
  const { site, person } = writer;
  const body = { messages: messagesOf(newTurn(writer, to, 'append')) };
  const headers = keyed(await site.as(person));
  await site.ok(`POST /contexts/${to.id}/messages`, body, headers);
  await site.ok(`POST /contexts/${to.id}/messages`, body, {
    ...headers,
    'fastpaca-retry-age': '5',
  });
};

const answerByBackend: Write = async (writer, to) => {
  const { site, person } = writer;
  const turn = newTurn(writer, to, 'backend', { by: NOBODY });
  const request = `POST /contexts/${to.id}/messages`;
  await site.ok(request, { message: question(turn.question) }, keyed(await site.as(person)));
  await site.ok(request, { message: answer(turn.answer) }, keyed());
};

/** Another person answers under his own name. */
export const answerByAgent: Write = async (writer, to) => {
  const { site, person } = writer;
  const agent = site.pick(site.people.filter((each) => each !== person));
  const turn = newTurn(writer, to, 'agent', { person: agent, by: agent });
  const request = `POST /contexts/${to.id}/messages`;
  await site.ok(request, { message: question(turn.question) }, keyed(await site.as(person)));
  await site.ok(request, { message: answer(turn.answer) }, keyed(await site.as(agent)));
};

/** The backend posts between her question and its answer. */
export const announce: Write = async (writer, to) => {
  const { site, person } = writer;
  const turn = newTurn(writer, to, 'announced', { by: NOBODY });
  turn.announcement = site.marker('announcement');
  to.add(turn.announcement, NOBODY, { follows: person });
  const request = `POST /contexts/${to.id}/messages`;
  await site.ok(request, { message: question(turn.question) }, keyed(await site.as(person)));
  const announcement = { role: 'announcement', content: textOf(turn.announcement) };
  await site.ok(request, { messages: [announcement, answer(turn.answer)] }, keyed());
};

const upsert: Write = async (writer, to) => {
  const { site, person } = writer;
  const early = site.marker('upserted');
  to.add(early, person);
  const turn = newTurn(writer, to, 'upsert');
  const asked = { id: turn.question, ...question(turn.question) };
  const id = randomUUID();
  for (const marker of [early, turn.answer]) {
    const body = { upsert: true, messages: [asked, { id, ...answer(marker) }] };
    await site.ok(`POST /contexts/${to.id}/messages`, body, await site.as(person));
  }
};

/** The writer of a question edits it, or the backend does. */
const edit: Write = async ({ site }, to) => {
  const turn = site.pick(to.turns);
  const person = to.personOf(turn.question);
  const target = turn.question;
  const seq = await seqOf(site, to, target);
  turn.question = site.marker('edit');
  delete turn.file;
  const by = site.pick([NOBODY, person]);
  to.change(target, turn.question, { by });
  const headers = await site.as(by);
  await site.ok(
    `PUT /contexts/${to.id}/messages/${seq}`,
    { message: question(turn.question) },
    headers,
  );
};

/** Edits anybody's question or answer. */
export const moderate: Write = async ({ site, person }, to) => {
  const turn = site.pick(to.turns);
  const part = site.pick(['question', 'answer'] as const);
  const seq = await seqOf(site, to, turn[part]);
  const marker = site.marker('moderated');
  to.change(turn[part], marker, { by: person });
  turn[part] = marker;
  if (part === 'question') delete turn.file;
  const message = { question, answer }[part](marker);
  await site.ok(`PUT /contexts/${to.id}/messages/${seq}`, { message }, await site.as(person));
};

export const vote: Write = async ({ site, person }, to) => {
  const target = site.pick(to.turns)[site.pick(['question', 'answer'] as const)];
  const marker = site.marker('vote');
  to.change(target, marker, { by: person, isVote: true });
  const request = `PATCH /contexts/${to.id}/messages/${await seqOf(site, to, target)}/metadata`;
  await site.ok(request, { metadata: { vote: marker } }, await site.as(person));
};

export const setTitle: Write = async ({ site, person }, to) => {
  const title = site.marker('title');
  to.setTitle(title, person);
  const request = site.pick([`PUT /contexts/${to.id}`, `PATCH /contexts/${to.id}/metadata`]);
  await site.ok(request, { metadata: { title } }, await site.as(person));
};

/** Unlike a call of the gateway, it lets the conversation cool. */
export const reportUsage: Write = async ({ site, person }, to) => {
  to.callers.push(person);
  const usage = { prompt_tokens: 100, completion_tokens: 10 };
  const body = { id: site.newId(), model: 'gpt-4o', usage };
  await site.ok(`POST /contexts/${to.id}/usage`, body, await site.as(person));
};

const removeTurn: Write = async ({ site }, to) => {
  if (to.turns.length < 2) return;
  for (const turn of to.turns.splice(site.below(to.turns.length), 1)) {
    for (const marker of [turn.question, turn.announcement ?? [], turn.answer].flat())
      await site.ok(`DELETE /contexts/${to.id}/messages/${await seqOf(site, to, marker)}`);
  }
};

const askAgain: Write = async (writer, to) => {
  const { site, person } = writer;
  const last = to.turns.pop() ?? assert.fail();
  const toSeq = (await seqOf(site, to, last.question)) - 1;
  const body = { to_seq: toSeq, messages: messagesOf(newTurn(writer, to, 'rewind')) };
  await site.ok(`POST /contexts/${to.id}/rewind`, body, keyed(await site.as(person)));
};

/** The backend answers one of the last two questions again. */
const regenerate: Write = async ({ site }, to) => {
  if (to.turns.length > 1 && site.below(3) > 0) to.turns.pop();
  const turn = to.turns.at(-1) ?? assert.fail();
  turn.answer = site.marker('regenerated');
  delete turn.announcement;
  to.add(turn.answer, to.personOf(turn.question), { by: NOBODY });
  const body = { to_seq: await seqOf(site, to, turn.question), messages: [answer(turn.answer)] };
  await site.ok(`POST /contexts/${to.id}/rewind`, body, keyed());
};

/** Leaves the draft of an answer open, and returns the request that finishes it. */
export async function openDraft(writer: Writer, to: Conversation, headers: Headers) {
  const { site, person } = writer;
  const turn = newTurn(writer, to, 'draft', { by: NOBODY });
  to.hasDrafts = true;
  const [path, id] = [`/contexts/${to.id}`, randomUUID()];
  const asker = keyed(await site.as(person));
  await site.ok(`POST ${path}/messages`, { message: question(turn.question) }, asker);
  await site.ok(`POST ${path}/drafts`, { id, ttl_seconds: 300 }, headers);
  const chunk = site.marker('chunk');
  to.add(chunk, person, { isOptional: true });
  await site.ok(`POST ${path}/drafts/${id}`, { offset: 0, chunks: [chunk] }, headers);
  return [`POST ${path}/drafts/${id}/finish`, { message: answer(turn.answer) }, headers] as const;
}

const draft: Write = async (writer, to) => {
  const { site, person } = writer;
  const headers = site.below(2) === 0 ? {} : await site.as(person);
  await site.ok(...(await openDraft(writer, to, headers)));
};

/** The replacement retells everybody's current messages. */
const compact: Write = async ({ site, person }, to) => {
  const own = site.marker('compaction');
  to.add(own, person, { isOptional: true });
  const retold = to.turns.flatMap((turn) => [turn.question, turn.answer]);
  const replacement = [{ role: 'user', content: [...retold, own].join(' ') }];
  await site.ok(`POST /contexts/${to.id}/compact`, { replacement }, await site.as(person));
};

const attach: Write = async (writer, to) => {
  const { site, person } = writer;
  const turn = newTurn(writer, to, 'file');
  turn.file = site.marker('bytes');
  to.add(turn.file, person);
  const bytes = Buffer.concat([Buffer.from(turn.file), randomBytes(FILE_BYTES)]);
  const url = `data:application/pdf;base64,${bytes.toString('base64')}`;
  const parts = [
    { type: 'text', text: textOf(turn.question) },
    { type: 'file', mediaType: 'application/pdf', url },
  ];
  const messages = [{ role: 'user', parts }, answer(turn.answer)];
  await site.ok(`POST /contexts/${to.id}/messages`, { messages }, keyed(await site.as(person)));
};

const addItems: Write = async (writer, to) => {
  const items = messagesOf(newTurn(writer, to, 'item')).map((each) => ({
    type: 'message',
    ...each,
  }));
  await writer.site.ok(
    `POST /conversations/${to.id}/items`,
    { items },
    await writer.site.as(writer.person),
  );
};

interface ModelCall {
  readonly api: Api;
  /** Below /v1. */
  readonly base: string;
  /** The last has no answer yet. */
  readonly turns: readonly Turn[];
  /** The header would get 404 in another user's conversation. */
  readonly allowsHeader?: boolean;
}

/** The arguments of `Site.send` for a call of the gateway, streamed or not. */
export async function modelRequest({ site, person }: Writer, call: ModelCall) {
  const { api, base, turns, allowsHeader = false } = call;
  const by =
    person === NOBODY ? 'nobody' : site.pick(['jwt', 'body', allowsHeader ? 'header' : 'body']);
  const user = by === 'body' ? person : undefined;
  const messages = turns.flatMap(messagesOf).slice(0, -1);
  const [path, fields] = (
    {
      chat: ['chat/completions', { messages, user }],
      responses: ['responses', { input: messages, user }],
      messages: ['v1/messages', { messages, max_tokens: 100, metadata: { user_id: user } }],
    } as const
  )[api];
  const headers = by === 'jwt' ? await site.signedIn(person) : {};
  if (by === 'header') headers['fastpaca-user'] = person;
  const body = { model: 'gpt-4o', stream: site.below(2) === 0, ...fields };
  return [`POST ${base}/${path}`, body, keyed(headers)] as const;
}

async function callModel(writer: Writer, call: ModelCall): Promise<void> {
  const { site } = writer;
  const turn = call.turns.at(-1) ?? assert.fail();
  site.scripts.set(turn.question, (seen) => say(seen, textOf(turn.answer)));
  const { text } = await site.ok(...(await modelRequest(writer, call)));
  assert.ok(text.includes(turn.answer), text);
}

function askInContext(api: Api): Write {
  return (writer, to) => {
    const turns = [newTurn(writer, to, api)];
    const allowsHeader = to.owner === writer.person && !to.hasCalls;
    to.callers.push(writer.person);
    to.hasCalls = true;
    return callModel(writer, { api, base: `/contexts/${to.id}`, turns, allowsHeader });
  };
}

/** Anybody has the model answer the last question again, by sending the whole history. */
const regenerateInContext: Write = async (writer, to) => {
  const turn = to.turns.at(-1) ?? assert.fail();
  const person = to.personOf(turn.question);
  const isPlain = to.turns.every(({ file, announcement }) => !file && !announcement);
  if (to.turns.length < 2 || !isPlain || to.greeting !== undefined) return;
  turn.answer = writer.site.marker('again');
  to.add(turn.answer, person, { by: NOBODY });
  to.callers.push(writer.person);
  to.hasCalls = true;
  await callModel(writer, { api: 'chat', base: `/contexts/${to.id}`, turns: to.turns });
};

/** A chat at the application's URL. It may begin before the sign-in, and goes back by one turn or several. */
export async function chatInApp(writer: Writer, api: Api, anonymousTurns: number): Promise<void> {
  const { site } = writer;
  const chat = new Conversation(`a chat of ${writer.person}`, writer.person);
  site.chats.push(chat);
  const call = { api, base: `/apps/${site.name}`, allowsHeader: true };
  for (let i = 0; i < anonymousTurns + 3; i++) {
    if (i === anonymousTurns + 2) chat.turns.splice(-1 - site.below(2));
    newTurn(writer, chat, `app${api}`);
    const person = i < anonymousTurns ? NOBODY : writer.person;
    chat.callers.push(person);
    await callModel({ site, person }, { ...call, turns: chat.turns });
  }
  const last = chat.turns.at(-1) ?? assert.fail();
  last.answer = site.marker('appagain');
  chat.add(last.answer, writer.person);
  chat.callers.push(writer.person);
  await callModel(writer, { ...call, turns: chat.turns });
}

export const fork: Write = async ({ site, person }, from) => {
  const turnCount = 1 + site.below(from.turns.length);
  const atSeq = await seqOf(site, from, from.turns[turnCount - 1]?.answer ?? '');
  const isGift = from.named !== NOBODY && person !== NOBODY && site.below(3) === 0;
  const title = site.marker('forktitle');
  const metadata = isGift ? { user_id: person } : site.pick([{ title }, false]);
  const copy = from.fork({
    id: site.newId(),
    creator: person,
    turnCount,
    copiesMetadata: !metadata,
  });
  if (isGift) copy.named = person;
  else if (metadata) copy.setTitle(title, person);
  site.conversations.push(copy);
  const body = { id: copy.id, at_seq: atSeq, ...(metadata && { metadata }) };
  await site.ok(`POST /contexts/${from.id}/fork`, body, await site.as(person));
};

export const dropUser: Write = async ({ site }, to) => {
  const { id } = to;
  const title = site.marker('title');
  const [request, metadata] = site.pick([
    [`PUT /contexts/${id}`, { title }],
    [`POST /conversations/${id}`, { title }],
    [`PATCH /contexts/${id}/metadata`, { user_id: null }],
  ] as const);
  if ('title' in metadata) to.setTitle(title, NOBODY);
  await site.ok(request, { metadata });
};

export const changeUser: Write = async ({ site, person }, to) => {
  if (person === NOBODY) return;
  // Only the store knows whether the gateway has named somebody.
  if (to.named === NOBODY && to.hasCalls) return;
  if (to.named === site.ada && !site.mergesAda) return;
  await site.readFeeds();
  to.name(person);
  const request = site.pick([`PUT /contexts/${to.id}`, `PATCH /contexts/${to.id}/metadata`]);
  if (request.startsWith('PUT')) to.dropTitle();
  await site.ok(request, { metadata: { user_id: person } });
};

export const tombstone: Write = async ({ site }, conversation) => {
  conversation.isDeleted = true;
  await site.ok(`DELETE /${site.pick(['contexts', 'conversations'])}/${conversation.id}`);
};

/** An ended draft, also that of a model call, keeps its conversation hot for a minute. */
const WITH_DRAFTS: readonly Write[] = [draft, regenerateInContext, ...APIS.map(askInContext)];

export const WITHOUT_DRAFTS: readonly Write[] = [
  append,
  answerByBackend,
  upsert,
  askAgain,
  compact,
  attach,
  addItems,
  edit,
  removeTurn,
  regenerate,
  fork,
  dropUser,
  changeUser,
  answerByAgent,
  announce,
  moderate,
  vote,
  setTitle,
  reportUsage,
];

export const EVERY_ROUTE = [...WITHOUT_DRAFTS, ...WITH_DRAFTS];
