/** Images, recordings and files of messages. Files of the server are loaded with the key, which a link cannot send. */
import { html } from 'htm/preact';
import { useState } from 'preact/hooks';
import { blobOf } from '../api.ts';
import { download } from '../download.ts';
import type { FileBlock } from './message-parts.ts';
import { Data } from './rich-text.ts';
import { unpack } from './thread.ts';
import { problem, useAction, useLoaded, type Html } from '../ui.ts';

export function Attachment({ file }: { readonly file: FileBlock }): Html {
  const { kind, url, name, mediaType, packing } = file;
  const text = name || mediaType || kind;
  const isHere = /^(\/v1\/|data:)/.test(url);
  /** The browser cannot show or play it. */
  const [isBroken, setBroken] = useState(false);
  const load = async (signal: AbortSignal): Promise<{ readonly address?: string; readonly value?: unknown }> => {
    if (packing !== undefined) return { value: await unpack(file, signal) };
    if (!isHere || kind === 'file') return {};
    const address = URL.createObjectURL(await blobOf(url, signal));
    signal.addEventListener('abort', () => URL.revokeObjectURL(address));
    return { address };
  };
  const { data, error } = useLoaded(load, [url]);
  const saving = useAction();
  const save = async (): Promise<void> => {
    download(await blobOf(url), name || `file.${(mediaType.split('/')[1] ?? 'bin').replace(/[^a-z0-9].*/, '')}`);
  };
  // The policy allows no request to another server.
  if (!isHere) return html`<p>${url === '' ? `${text}, stored at the provider` : html`<a href=${url} target="_blank" rel="noreferrer">${url}</a>`}</p>`;
  if (data === null) return html`<p class=${error === null ? 'quiet' : 'warn'}>${text}: ${error ?? 'loading …'}</p>`;
  if (data.value !== undefined) return html`<${Data} value=${data.value} />`;
  if (data.address === undefined || isBroken) return html`<p><button onClick=${() => saving.run(save)}>Download ${text}</button></p>${problem(saving.error)}`;
  const media = { src: data.address, onError: () => setBroken(true) };
  return html`<p class="media">${kind === 'image' ? html`<img ...${media} alt=${text} />` : html`<audio controls ...${media} aria-label=${text}></audio>`}</p>`;
}
