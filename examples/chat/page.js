/** The page of the chat, in React. The server bundles it. */
import { useStoredChat } from '@fastpaca/client/ai-sdk-react';
import { createBrowserClient, createLiveStore } from '@fastpaca/client/react';
import { generateId } from 'ai';
import htm from 'htm';
import { createElement, Fragment, useEffect, useState } from 'react';
import { createRoot } from 'react-dom/client';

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

/** The result of `read`, read again when `revision` changes; null until then. */
function useRead(read, revision) {
  const [value, setValue] = useState(null);
  useEffect(() => void (revision !== undefined && read().then(setValue, () => undefined)), [revision]);
  return value;
}

function Chats({ id, revision }) {
  const newest = { metadata: { user_id: 'demo' }, order: 'updated_at', limit: 30, include: 'last_message' };
  return html`<nav aria-label="Chats">
    <button id="new" onClick=${() => (location.hash = `chat-${generateId()}`)}>New chat</button>
    ${useRead(() => Array.fromAsync(client.contexts(newest)), revision)?.map((chat) => html`
      <a key=${chat.id} href="#${chat.id}" aria-current=${chat.id === id ? 'page' : undefined}>
        ${chat.last_message ? textOf(chat.last_message) : 'New chat'}
      </a>`)}
  </nav>`;
}

/** The part of the conversation that the model is sent. */
function Window({ id, count, revision }) {
  const sent = useRead(() => client.context(id).window(), revision);
  if (sent === null) return html`<p id="window" />`;
  const recent = sent.messages.filter(({ seq }) => seq !== undefined).length;
  const share = `${recent < sent.messages.length ? 'a summary and ' : ''}${recent}${count === undefined ? '' : ` of ${count}`} messages`;
  return html`<p id="window">Next, the model is sent ${share}: ${sent.used_tokens} of ${sent.token_budget} tokens.</p>`;
}

function Message({ message, actions, disabled }) {
  return html`<article data-role=${message.role} data-id=${message.id}>
    <p>${textOf(message) || '…'}</p>
    ${Object.entries(actions).map(([name, run]) => html`
      <button key=${name} disabled=${disabled} onClick=${() => run(message)}>${name}</button>`)}
    <small>${UNFINISHED[message.metadata?.unfinished]}</small>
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
  const Edit = (message) => {
    const text = prompt('Ask again:', textOf(message));
    if (text) chat.sendMessage({ text, messageId: message.id }).catch(fail);
  };
  const Regenerate = (message) => chat.regenerate({ messageId: message.id }).catch(fail);
  const Branch = (message) => post(`/api/chat/${encodeURIComponent(id)}/branch`, message.id)
    .then((branch) => (location.hash = branch), fail);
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
  const revision = isReady ? messages.at(-1)?.id : undefined;
  return html`<${Fragment}>
    <${Chats} id=${id} revision=${messages.length > 1} />
    <main>
      <div id="messages" aria-live="polite"><div>
        <button id="older" hidden=${!conversation.hasOlder} onClick=${conversation.loadOlder}>Earlier messages</button>
        ${messages.map((message, i) => html`
          <${Message} key=${message.id} message=${message} actions=${actionsOf(message, i)} disabled=${!isReady} />`)}
      </div></div>
      <p id="problem" role="alert">${problem || conversation.error?.message}</p>
      <form onSubmit=${submit}>
        <input name="text" placeholder="Say something" aria-label="Message" autoComplete="off" autoFocus />
        <button id="send" disabled=${!isReady}>Send</button>
        <button id="stop" type="button" hidden=${chat.status !== 'streaming'} onClick=${() => chat.stop().catch(fail)}>Stop</button>
      </form>
      <${Window} id=${id} count=${conversation.hasOlder ? undefined : messages.length} revision=${revision} />
    </main>
  <//>`;
}

const root = createRoot(document.querySelector('#app'));
function open() {
  if (location.hash === '') location.replace(`#chat-${generateId()}`);
  root.render(html`<${Chat} key=${location.hash} id=${location.hash.slice(1)} />`);
}
addEventListener('hashchange', open);
open();
