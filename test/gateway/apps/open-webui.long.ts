/**
 * The manual's recipe for Open WebUI, against a replay of the calls of version 0.12.4, which is too
 * large to install here. The replay has shorter prompts, and one of its 34 built-in tools.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { startNode } from '../../cli/setup.ts';
import { say, startModel, type Seen } from '../../support/model/index.ts';
import { call, until } from '../../support/processes.ts';
import { storedTexts, textsOf, user } from '../calls/setup.ts';
import { assistant, system, telling, type Message } from './setup.ts';

const manual = readFileSync(new URL('../../../docs/gateway/programs.md', import.meta.url), 'utf8');
const recipe = manual.split(/^## /m).find((section) => section.startsWith('Open WebUI')) ?? '';
const fromRecipe = (pattern: RegExp) =>
  pattern.exec(recipe)?.[1] ?? assert.fail(`the recipe lacks ${pattern}`);

const BASE_PATH = fromRecipe(/localhost:4000([^`]+)/);
const HEADERS = fromRecipe(/```json\n([^`]+)```/);
const TOOLS = [{ type: 'function', function: { name: 'get_current_timestamp', parameters: {} } }];

const model = await startModel();
const { node, output } = await startNode(undefined, { FASTPACA_UPSTREAM_URL: model.url });

interface Chat {
  readonly CHAT_ID: string;
  readonly USER_ID: string;
  readonly TASK?: string;
}

async function post(chat: Chat, body: object): Promise<void> {
  const headers = HEADERS.replace(/\{\{(\w+)\}\}/g, (_, name: keyof Chat) => chat[name] ?? '');
  const url = `${node.url}${BASE_PATH}/chat/completions`;
  const { status, text } = await call(url, 'POST', body, JSON.parse(headers));
  assert.equal(status, 200, text);
}

const turnOf = (messages: Message[], name = 'gpt-4o') => ({
  stream: true,
  model: name,
  messages,
  tools: TOOLS,
});

/** Returns the history with the answer. */
async function ask(chat: Chat, messages: Message[]): Promise<Message[]> {
  const answer = telling(`A${model.seen.length}`);
  model.next.push((seen) => say(seen, answer));
  await post(chat, turnOf(messages));
  return [...messages, assistant(answer)];
}

/** A task quotes the chat in its only message, so no answer identifies the conversation. */
function runTask(chat: Chat, TASK: string, history: Message[]): Promise<void> {
  const lines = history.map(({ role, content }) => `${role.toUpperCase()}: ${content}`);
  const prompt = `### Task:\n${TASK}\n<chat_history>\n${lines.join('\n')}\n</chat_history>`;
  return post({ ...chat, TASK }, { model: 'gpt-4o', messages: [user(prompt)], stream: false });
}

/** A mention of a model in a channel has the whole thread in its system prompt. */
function mention(chat: Chat, thread: string[]): Promise<Message[]> {
  const prompt = `You are gpt-4o. Here's the thread history:\n\n\n${thread.join('\n\n')}`;
  return ask(chat, [system(prompt), user(thread.at(-1) ?? '')]);
}

async function idsOf({ CHAT_ID }: Chat): Promise<string[]> {
  const { json } = await call(`${node.url}/v1/contexts?limit=100&metadata.session_id=${CHAT_ID}`);
  return (json['contexts'] as { id: string }[]).map(({ id }) => id);
}

/** The texts of each conversation of a chat, the longest first. */
async function stored(chat: Chat): Promise<string[][]> {
  const texts = await Promise.all((await idsOf(chat)).map((id) => storedTexts(node.url, id)));
  return texts.toSorted((a, b) => b.length - a.length);
}

function eraseAsInRecipe(pattern: RegExp, id: string): Promise<string> {
  return output(...fromRecipe(pattern).replace('ID', id).split(' '), '--yes');
}

test('a chat is one conversation, and each task leaves an empty one', async () => {
  const chat = { CHAT_ID: 'tasks', USER_ID: 'ada' };
  await runTask(chat, 'title_generation', [user('Q1'), assistant('')]);
  const first = await ask(chat, [user('Q1')]);
  await runTask(chat, 'follow_up_generation', first);
  await runTask(chat, 'tags_generation', first);
  const second = await ask(chat, [...first, user('Q2')]);
  assert.deepEqual(await stored(chat), [textsOf(second), [], [], []]);
});

test("the recipe's command erases a chat with its edits and tasks, and no other", async () => {
  const chat = { CHAT_ID: 'edited', USER_ID: 'ada' };
  const other = { ...chat, CHAT_ID: 'other' };
  const kept = await ask(other, [user('Q1')]);
  const first = await ask(chat, [user('Q1')]);
  const question = [...(await ask(chat, [...first, user('Q2')])), user('Q3')];
  await ask(chat, question);
  const regenerated = await ask(chat, question);
  const edited = await ask(chat, [...first, user('Q2, edited')]);
  await runTask(chat, 'follow_up_generation', edited);
  assert.deepEqual(await stored(chat), [textsOf(regenerated), textsOf(edited), []]);

  await eraseAsInRecipe(/^fastpaca (erase .+=ID)$/m, chat.CHAT_ID);
  assert.deepEqual(await stored(chat), []);
  assert.deepEqual(await stored(other), [textsOf(kept)]);
});

test('compared models answer at the same time, in the first turn and in later ones', async () => {
  const chat = { CHAT_ID: 'compared', USER_ID: 'ada' };
  const names = ['gpt-4o', 'gpt-4o-mini', 'gpt-5'];
  let history: Message[] = [];
  for (const question of ['Q1', 'Q2']) {
    const messages = [...history, user(question)];
    const answerOf = (name: unknown) => telling(`${name} on ${question}`);
    const waiting: Seen[] = [];
    model.next.push(...names.map(() => (seen: Seen) => waiting.push(seen)));
    const calls = Promise.all(names.map((name) => post(chat, turnOf(messages, name))));
    await until('all models are called', () => waiting.length === names.length);
    for (const seen of waiting) say(seen, answerOf(seen.body['model']));
    await calls;
    // The order of the calls decides whether an answer becomes a branch or a conversation.
    const urls = (await idsOf(chat)).map((id) => `${node.url}/v1/contexts/${id}/messages`);
    const pages = await Promise.all(urls.map((url) => call(`${url}?include=branches`)));
    const all = pages.map(({ text }) => text).join();
    for (const name of names) assert.ok(all.includes(answerOf(name)), answerOf(name));
    // The next turn sends one model's answer to all of them.
    history = [...messages, assistant(answerOf('gpt-5'))];
  }
});

test("a speaker's words stay in others' copies of a channel until that is erased", async () => {
  const eve = { CHAT_ID: 'channel:general', USER_ID: 'eve' };
  const bob = { ...eve, USER_ID: 'bob' };
  const thread = ['Eve: I am allergic to nuts.', 'Bob: Where can we eat?'];
  await mention(eve, thread.slice(0, 1));
  const copy = await mention(bob, thread);
  await output('erase', '--user', 'eve', '--yes');
  assert.deepEqual(await stored(bob), [textsOf(copy)]);
  assert.match(String(await stored(bob)), /allergic/);

  const eraseChannel = () => eraseAsInRecipe(/^fastpaca (erase .+=channel:ID)$/m, 'general');
  await eraseChannel();
  assert.deepEqual(await stored(bob), []);

  // Open WebUI keeps the messages of a deleted account.
  await mention(bob, ['Unknown: I am allergic to nuts.', 'Bob: Anyone?']);
  assert.match(String(await stored(bob)), /allergic/);

  await eraseChannel();
  const withoutHer = await mention(bob, ['Bob: Anyone?']);
  assert.deepEqual(await stored(bob), [textsOf(withoutHer)]);
});

test('a temporary chat is stored like any other', async () => {
  const chat = { CHAT_ID: 'temporary:O8un5UPHTCMJH8QaAAAF', USER_ID: 'ada' };
  const history = await ask(chat, [user('Q1')]);
  assert.deepEqual(await stored(chat), [textsOf(history)]);
});

test("an erased user's chat is stored again when she continues it", async () => {
  const chat = { CHAT_ID: 'erased', USER_ID: 'kim' };
  const first = await ask(chat, [user('Q1')]);
  await output('erase', '--user', 'kim', '--yes');
  assert.deepEqual(await stored(chat), []);
  const second = await ask(chat, [...first, user('Q2')]);
  assert.deepEqual(await stored(chat), [textsOf(second)]);
});

test('an expired chat is answered, and stored again', async () => {
  const chat = { CHAT_ID: 'expired', USER_ID: 'ada' };
  const first = await ask(chat, [user('Q1')]);
  const [id = assert.fail('the chat is not stored')] = await idsOf(chat);
  await call(`${node.url}/v1/contexts/${id}`, 'PUT', { ttl_seconds: 1 });
  await until('the chat expires', async () => (await idsOf(chat)).length === 0);
  const second = await ask(chat, [...first, user('Q2')]);
  assert.deepEqual(await stored(chat), [textsOf(second)]);
});
