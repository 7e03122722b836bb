/** The page of the chat, in React. The server bundles it. */
import { generateId } from 'ai';
import htm from 'htm';
import { createElement, Fragment, useEffect, useState } from 'react';
import { createRoot } from 'react-dom/client';
import { read, useStoredChat } from './use-stored-chat.js';

const html = htm.bind(createElement);
const textOf = ({ parts }) => parts.map((part) => (part.type === 'text' ? part.text : '')).join('');
const UNFINISHED = { stopped: 'Stopped.', failed: 'The model failed.', interrupted: 'The answer broke off.' };

/** The JSON at `path`, read again when `revision` changes; null until then. */
function useRead(path, revision) {
  const [value, setValue] = useState(null);
  useEffect(() => void (revision !== undefined && read(path).then(setValue, () => undefined)), [revision]);
  return value;
}

function Chats({ id, revision }) {
  return html`<nav aria-label="Chats">
    <button id="new" onClick=${() => (location.hash = `chat-${generateId()}`)}>New chat</button>
    ${useRead('/api/chat', revision)?.map((chat) => html`
      <a key=${chat.id} href="#${chat.id}" aria-current=${chat.id === id ? 'page' : undefined}>
        ${chat.last ? textOf(chat.last) : 'New chat'}
      </a>`)}
  </nav>`;
}

/** The part of the conversation that the model is sent. */
function Window({ path, count, revision }) {
  const sent = useRead(`${path}/window`, revision);
  if (sent === null) return html`<p id="window" />`;
  const recent = sent.messages.filter(({ seq }) => seq !== undefined).length;
  const share = `${recent < sent.messages.length ? 'a summary and ' : ''}${recent} of ${count} messages`;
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
  const path = `/api/chat/${encodeURIComponent(id)}`;
  const [problem, setProblem] = useState('');
  const chat = useStoredChat(id, (refusal, question) => {
    setProblem(refusal);
    if (question) document.querySelector('input').value = textOf(question);
  });
  const { messages, isReady } = chat;
  const fail = (error) => setProblem(error.message);
  const Edit = (message) => {
    const text = prompt('Ask again:', textOf(message));
    if (text) chat.ask(text, message.id).catch(fail);
  };
  const Regenerate = (message) => chat.regenerate(message.id).catch(fail);
  const Branch = (message) => read(`${path}/branch`, { method: 'POST', body: JSON.stringify(message.id) })
    .then((branch) => (location.hash = branch), fail);
  const actionsOf = ({ role }, i) => {
    if (role !== 'user') return { Regenerate, Branch };
    return messages[i + 1]?.role === 'assistant' ? { Edit, Branch } : { Edit, Answer: Regenerate, Branch };
  };
  const submit = (event) => {
    event.preventDefault();
    const { text } = event.target.elements;
    if (text.value.trim() !== '') chat.ask(text.value).catch(fail);
    text.value = '';
    setProblem('');
  };
  const revision = isReady ? messages.at(-1)?.id : undefined;
  return html`<${Fragment}>
    <${Chats} id=${id} revision=${messages.length > 1} />
    <main>
      <div id="messages" aria-live="polite"><div>
        ${messages.map((message, i) => html`
          <${Message} key=${message.id} message=${message} actions=${actionsOf(message, i)} disabled=${!isReady} />`)}
      </div></div>
      <p id="problem" role="alert">${problem}</p>
      <form onSubmit=${submit}>
        <input name="text" placeholder="Say something" aria-label="Message" autoComplete="off" autoFocus />
        <button id="send" disabled=${!isReady}>Send</button>
        <button id="stop" type="button" hidden=${!chat.isWriting} onClick=${() => chat.stop().catch(fail)}>Stop</button>
      </form>
      <${Window} path=${path} count=${messages.length} revision=${revision} />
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
