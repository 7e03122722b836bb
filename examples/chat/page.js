/** The page of the chat, in React. The server bundles it. */
import { useStoredChat } from '@fastpaca/client/ai-sdk-react';
import { createBrowserClient, createLiveStore } from '@fastpaca/client/react';
import { generateId } from 'ai';
import htm from 'htm';
import { createElement, Fragment, useEffect, useState } from 'react';
import { createRoot } from 'react-dom/client';
import { useChats } from './use-chats.js';

async function post(path, value) {
  const response = await fetch(path, { method: 'POST', body: JSON.stringify(value) });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

// The server puts in STORE_URLS when it bundles the page.
const access = { baseUrl: STORE_URLS, token: () => post('/api/token') };
const store = createLiveStore(access);
const client = createBrowserClient(access);

const html = htm.bind(createElement);
const textOf = ({ parts }) => parts.map((part) => (part.type === 'text' ? part.text : '')).join('');
const UNFINISHED = { stopped: 'Stopped.', failed: 'The model failed.', interrupted: 'The answer broke off.' };
const LATER_TURNS = 'This removes all later questions and answers.';

const PAGE = 20;
const routeOf = (id, action) => `/api/chat/${encodeURIComponent(id)}/${action}`;
const newChat = () => (location.hash = `chat-${generateId()}`);

/** The second click of a double click lands on whatever the first one has put under the pointer. */
function ignoreRepeatedClick(event) {
  if (event.detail < 2 || !event.target.closest('button')) return;
  event.preventDefault();
  event.stopPropagation();
}

/** The chats of `ids` in that order, then older ones. Newer ones are left out, and a chat that has gone leaves a gap. */
function inOrder(chats, ids) {
  const older = chats.slice(chats.findLastIndex((chat) => ids.includes(chat.id)) + 1);
  return [...ids.map((id) => chats.find((chat) => chat.id === id) ?? { id, isGone: true }), ...older];
}

function Sidebar({ id }) {
  const [size, setSize] = useState(PAGE);
  const [problem, setProblem] = useState('');
  // One more tells whether there are more.
  const newest = useChats(client, size + 1);
  // Under the mouse the chats keep their places, so that a click deletes the one that was meant.
  const [order, setOrder] = useState([]);
  const chats = inOrder(newest.slice(0, size), order);
  const keepPlaces = () => setOrder(chats.map((chat) => chat.id));
  const remove = async (chat) => {
    setProblem('');
    await post(routeOf(chat.id, 'delete'));
    if (chat.id === id) newChat();
  };
  const row = (chat) => html`
    <a href="#${chat.id}" aria-current=${chat.id === id ? 'page' : undefined}>${chat.metadata.title ?? chat.id}</a>
    <button aria-label="Delete" onClick=${() => remove(chat).catch((error) => setProblem(`The chat was not deleted: ${error.message}`))}>×</button>`;
  return html`<nav aria-label="Chats">
    <button id="new" onClick=${newChat}>New chat</button>
    <section onMouseEnter=${keepPlaces} onMouseDown=${keepPlaces} onMouseLeave=${() => setOrder([])}>
      ${chats.map((chat) => html`<div key=${chat.id}>${!chat.isGone && row(chat)}</div>`)}
    </section>
    <button id="more" hidden=${newest.length <= size} onClick=${() => setSize(size + PAGE)}>More</button>
    ${problem && html`<p role="alert">${problem}</p>`}
  </nav>`;
}

/** The part of the conversation that the model is sent. */
function Window({ id, version }) {
  const [sent, setSent] = useState(null);
  useEffect(() => void (version > 0 && client.context(id).window().then(setSent, console.error)), [version]);
  if (sent === null) return html`<footer />`;
  const summary = sent.messages.find(({ seq }) => seq === undefined);
  const count = sent.messages.length - (summary ? 1 : 0);
  const share = summary ? `a summary and ${count}` : count;
  return html`<footer>
    The model gets ${share} ${count === 1 ? 'message' : 'messages'}: ${sent.used_tokens} of ${sent.token_budget} tokens.
    ${sent.needs_compaction && ' The model has not summarised the older ones yet.'}
    ${summary && html`<details><summary>Show the summary</summary><p>${textOf(summary)}</p></details>`}
  </footer>`;
}

function Message({ message, actions, onVote, disabled }) {
  const { vote, unfinished } = message.metadata ?? {};
  return html`<article data-role=${message.role} data-id=${message.id}>
    <p>${textOf(message) || '…'}</p>
    ${message.role === 'assistant' && Object.entries({ up: 'Good', down: 'Bad' }).map(([value, name]) => html`
      <button key=${name} disabled=${disabled} aria-pressed=${vote === value} onClick=${() => onVote(message, vote === value ? null : value)}>${name}</button>`)}
    ${Object.entries(actions).map(([name, run]) => html`
      <button key=${name} disabled=${disabled} onClick=${() => run(message)}>${name}</button>`)}
    <small>${UNFINISHED[unfinished]}</small>
  </article>`;
}

function Chat({ id }) {
  const [problem, setProblem] = useState('');
  const fail = (error) => setProblem(error.message);
  const chat = useStoredChat(store, id, {
    onRefused(error, question) {
      fail(error);
      if (question) document.querySelector('input').value = textOf(question);
    },
  });
  const { messages, isReady, conversation } = chat;
  const hasLaterTurns = (message) => messages.slice(messages.indexOf(message) + 1).some(({ role }) => role === 'user');
  const Edit = (message) => {
    const text = prompt(hasLaterTurns(message) ? `${LATER_TURNS} Ask again:` : 'Ask again:', textOf(message));
    if (!text) return;
    setProblem('');
    chat.sendMessage({ text, messageId: message.id }).catch(fail);
  };
  const Regenerate = (message) => {
    if (hasLaterTurns(message) && !confirm(`${LATER_TURNS} Go on?`)) return;
    setProblem('');
    chat.regenerate({ messageId: message.id }).catch(fail);
  };
  // The error of a failed answer is not stored, so after a reload only the open question shows it.
  const isUnanswered = isReady && conversation.drafts.length === 0 && messages.at(-1)?.role === 'user';
  const notice = problem || conversation.error?.message || chat.error?.message || (isUnanswered && 'This question has no answer.');
  const Branch = (message) => post(routeOf(id, 'branch'), message.id).then((branch) => (location.hash = branch), fail);
  const onVote = (message, vote) => post(routeOf(id, 'vote'), { messageId: message.id, vote }).catch(fail);
  const actionsOf = ({ role }, i) => {
    if (role !== 'user') return { Regenerate, Branch };
    return messages[i + 1]?.role === 'assistant' ? { Edit, Branch } : { Edit, Answer: Regenerate, Branch };
  };
  const submit = (event) => {
    event.preventDefault();
    const { text } = event.target.elements;
    if (text.value.trim() !== '') chat.sendMessage({ text: text.value }).catch(fail);
    text.value = '';
    setProblem('');
  };
  return html`<main>
    <div id="messages" aria-live="polite"><div>
      <button id="older" hidden=${!conversation.hasOlder} onClick=${conversation.loadOlder}>Earlier messages</button>
      ${messages.map((message, i) => html`
        <${Message} key=${message.id} message=${message} actions=${actionsOf(message, i)} onVote=${onVote} disabled=${!isReady} />`)}
    </div></div>
    <p id="problem" role="alert">${conversation.status === 'deleted' ? 'This chat was deleted.' : notice}</p>
    <form onSubmit=${submit}>
      <input name="text" placeholder="Say something" aria-label="Message" autoComplete="off" autoFocus />
      <button id="stop" type="button" hidden=${!['submitted', 'streaming'].includes(chat.status)} onClick=${() => chat.stop().catch(fail)}>Stop</button>
      <button id="send" disabled=${!isReady}>Send</button>
    </form>
    <${Window} id=${id} version=${conversation.version} />
  </main>`;
}

const root = createRoot(document.querySelector('#app'));
function open() {
  if (location.hash === '') location.replace(`#chat-${generateId()}`);
  const id = location.hash.slice(1);
  root.render(html`<${Fragment}><${Sidebar} id=${id} /><${Chat} key=${id} id=${id} /><//>`);
}
addEventListener('click', ignoreRepeatedClick, { capture: true });
addEventListener('hashchange', open);
open();
