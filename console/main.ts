/** Frame of the console: navigation, the page of the URL, and the question for the key. */
import { html } from 'htm/preact';
import { render } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { apiKey, isKeyWanted, useKey } from './api.ts';
import { linkTo, route } from './route.ts';
import { useLoaded, Waiting, type Html } from './ui.ts';

const LINKS = [['cluster', 'Cluster'], ['conversations', 'Conversations'], ['api', 'API']] as const;

/** Modules of the pages, loaded when they are first shown. */
const PAGES = {
  cluster: async () => (await import('./cluster/page.ts')).ClusterPage,
  conversations: async () => (await import('./conversations/list-page.ts')).ConversationsPage,
  conversation: async () => (await import('./conversations/page.ts')).ConversationPage,
  window: async () => (await import('./window/page.ts')).WindowPage,
  costs: async () => (await import('./window/costs.ts')).CostsPage,
  reference: async () => (await import('./reference/page.ts')).ReferencePage,
};

function Page(): Html {
  const { path: [section = '', id = '', view = ''], query } = route.value;
  const conversation = id === '' ? 'conversations' : view === 'window' || view === 'costs' ? view : 'conversation';
  const name = section === 'conversations' ? conversation : section === 'api' ? 'reference' : 'cluster';
  return html`<${LoadedPage} key=${name} name=${name} id=${id} query=${query} />`;
}

function LoadedPage({ name, ...props }: { readonly name: keyof typeof PAGES; readonly id: string; readonly query: URLSearchParams }): Html {
  const page = useLoaded<unknown>(PAGES[name], []);
  return page.data === null ? html`<${Waiting} ...${page} />` : html`<${page.data} ...${props} />`;
}

function App(): Html {
  const { path: [page = ''] } = route.value;
  const current = LINKS.find(([name]) => name === page)?.[0] ?? 'cluster';
  const title = LINKS.find(([name]) => name === current)?.[1] ?? '';
  useEffect(() => void (document.title = `${title} · Fastpaca`), [title]);
  return html`
    <a class="skip" href="#main" onClick=${(event: Event) => { event.preventDefault(); document.getElementById('main')?.focus(); }}>Skip to the content</a>
    <header>
      <a class="brand" href=${linkTo(['cluster'])}><img src="icon.svg" alt="" width="20" height="20" />Fastpaca</a>
      <nav aria-label="Pages">${LINKS.map(([name, text]) => html`<a key=${name} href=${linkTo([name])} aria-current=${name === current ? 'page' : null}>${text}</a>`)}</nav>
    </header>
    <main id="main" tabindex="-1">${isKeyWanted.value ? html`<${KeyForm} />` : html`<${Page} />`}</main>`;
}

function KeyForm(): Html {
  const [key, setKey] = useState('');
  const submit = (event: Event): void => {
    event.preventDefault();
    useKey(key.trim());
  };
  return html`<form class="key" onSubmit=${submit}>
    <h1>API key</h1>
    <p>This node asks for one of its keys (<code>FASTPACA_API_KEY</code>). The browser forgets it when this tab is closed.</p>
    ${apiKey.value === '' ? null : html`<p class="notice bad" role="alert">This is not a key of the node.</p>`}
    <label>Key <input type="password" autocomplete="off" autofocus required value=${key} onInput=${(event: InputEvent) => setKey((event.target as HTMLInputElement).value)} /></label>
    <p class="actions"><button class="primary">Open the console</button></p>
  </form>`;
}

render(html`<${App} />`, document.body);
