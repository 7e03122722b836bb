/** Reference of the API, from the OpenAPI document of this node. */
import { html } from 'htm/preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { mayCall } from '../access.ts';
import { groupsOf, type ApiCall, type OpenApi } from './openapi.ts';
import { CallView } from './call.ts';
import { linkTo, route } from '../route.ts';
import { useLoaded, Waiting, type Html } from '../ui.ts';

export function ReferencePage(): Html {
  const loaded = useLoaded(async (signal) => (await (await fetch('../openapi.json', { signal })).json()) as OpenApi, []);
  if (loaded.data === null) return html`<h1>API</h1><${Waiting} ...${loaded} />`;
  const { path: [, id = ''] } = route.value;
  const groups = groupsOf(loaded.data).map(([name, calls]) => [name, calls.filter(mayCall)] as const);
  const call = groups.flatMap(([, calls]) => calls).find(({ operationId }) => operationId === id);
  return html`<div class=${call === undefined ? 'reference' : 'reference open'}>
    ${call === undefined ? html`<h1>API</h1><p class="quiet">The calls that you may make. <a href="../openapi.json">openapi.json</a> has all, for machines.</p>` : null}
    <${Calls} groups=${groups} current=${id} />
    ${call === undefined ? null : html`<a class="back" href=${linkTo(['api'])}>All calls</a><${CallView} key=${id} api=${loaded.data} call=${call} />`}
  </div>`;
}

function Calls({ groups, current }: { readonly groups: ReturnType<typeof groupsOf>; readonly current: string }): Html {
  const [words, setWords] = useState('');
  const list = useRef<HTMLElement>(null);
  useEffect(() => {
    scrollTo({ top: 0 });
    list.current?.querySelector('[aria-current]')?.scrollIntoView({ block: 'nearest' });
  }, [current]);
  const found = groups.map(([name, calls]) => [name, calls.filter((call) => matches(call, words))] as const).filter(([, calls]) => calls.length > 0);
  return html`<nav ref=${list} class="calls" aria-label="Calls">
    <input type="search" aria-label="Search calls" placeholder="Search calls" value=${words} onInput=${(event: InputEvent) => setWords((event.target as HTMLInputElement).value)} />
    ${found.length === 0 ? html`<p class="quiet">No call has these words.</p>` : null}
    ${found.map(([name, calls]) => html`<section key=${name}>
      <h2>${name}</h2>
      ${calls.map(({ operationId, method, path, summary }) => html`<a key=${operationId} href=${linkTo(['api', operationId])} aria-current=${operationId === current ? 'page' : null}>
        <span class="method ${method.toLowerCase()}">${method}</span> <span class="summary">${summary}</span> <code>${path}</code>
      </a>`)}
    </section>`)}
  </nav>`;
}

/** All words occur in the call, its parameters included. */
function matches(call: ApiCall, words: string): boolean {
  const text = [call.method, call.path, call.operationId, call.summary, call.description ?? '', ...(call.parameters ?? []).map(({ name }) => name)].join(' ').toLowerCase();
  return words.toLowerCase().split(/\s+/).every((word) => text.includes(word));
}
