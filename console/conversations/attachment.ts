/** Images, recordings and files of messages. Files of the server are loaded with the key, which a link cannot send. */
import { html } from 'htm/preact';
import { useEffect, useState } from 'preact/hooks';
import { get } from '../api.ts';
import type { FileBlock } from './message-parts.ts';
import type { Html } from '../ui.ts';

const STORED = '/v1/';

export function Attachment({ file }: { readonly file: FileBlock }): Html {
  const { kind, url, name, mediaType } = file;
  const [address, setAddress] = useState(url.startsWith('data:') ? url : '');
  const [error, setError] = useState<string | null>(null);
  const isStored = url.startsWith(STORED);
  const isShown = kind !== 'file' && (isStored || address !== '');
  const text = name || mediaType || kind;
  useEffect(() => {
    if (!isStored || !isShown) return;
    let made = '';
    const controller = new AbortController();
    load(url, controller.signal).then((blob) => setAddress((made = URL.createObjectURL(blob))), (reason: unknown) => void (controller.signal.aborted || setError(String(reason))));
    return () => {
      controller.abort();
      URL.revokeObjectURL(made);
    };
  }, [url]);
  const save = async (): Promise<void> => {
    const blob = isStored ? await load(url) : await (await fetch(url)).blob();
    const link = Object.assign(document.createElement('a'), { href: URL.createObjectURL(blob), download: name || `file.${(mediaType.split('/')[1] ?? 'bin').replace(/[^a-z0-9].*/, '')}` });
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
  };
  if (error !== null) return html`<p class="warn">${text}: ${error}</p>`;
  if (isShown && kind === 'image') return html`<p class="media">${address === '' ? html`<span class="quiet">Loading ${text} …</span>` : html`<img src=${address} alt=${text} />`}</p>`;
  if (isShown) return html`<p class="media"><audio controls src=${address} aria-label=${text}></audio></p>`;
  if (isStored || url.startsWith('data:')) return html`<p><button onClick=${() => void save().catch((reason: unknown) => setError(String(reason)))}>Download ${text}</button></p>`;
  // The policy allows no request to another server.
  return html`<p>${url === '' ? `${text}, stored at the provider` : html`<a href=${url} target="_blank" rel="noreferrer">${url}</a>`}</p>`;
}

async function load(path: string, signal: AbortSignal | null = null): Promise<Blob> {
  const answer = await get(new URL(`..${path}`, document.baseURI).href, signal);
  if (!answer.ok) throw new Error(`the node answered ${answer.status}`);
  return answer.blob();
}
