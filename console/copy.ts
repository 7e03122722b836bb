/** Button that copies a text. */
import { html } from 'htm/preact';
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { explain, tenantHeader } from './api.ts';
import { apiKey } from './key.ts';
import type { Html } from './ui.ts';

const SHOWN_MS = 2000;

export function Copy({ children, text }: { readonly children?: ComponentChildren; readonly text: () => string | Promise<string> }): Html {
  const [said, say] = useState<string | null>(null);
  const run = async (): Promise<void> => {
    try {
      await copy(await text());
      say('Copied');
    } catch (error) {
      say(explain(error));
    }
    setTimeout(say, SHOWN_MS, null);
  };
  return html`<button onClick=${run} aria-live="polite">${said ?? children}</button>`;
}

/** Pages without TLS have no clipboard, except on localhost. */
async function copy(text: string): Promise<void> {
  if (navigator.clipboard !== undefined) return navigator.clipboard.writeText(text);
  const area = document.createElement('textarea');
  area.value = text;
  document.body.append(area);
  area.select();
  const isCopied = document.execCommand('copy');
  area.remove();
  if (!isCopied) throw new Error('The browser did not allow it');
}

/** The call for a shell. The key stays in a variable. */
export function curlOf(url: string, { method = 'GET', body }: { readonly method?: string; readonly body?: string | undefined } = {}): string {
  const quoted = (value: string): string => `'${value.replaceAll("'", `'\\''`)}'`;
  return [
    `curl ${method === 'GET' ? '' : `-X ${method} `}${quoted(url)}`,
    ...(apiKey.value === '' ? [] : ['-H "Authorization: Bearer $FASTPACA_API_KEY"']),
    ...Object.entries(tenantHeader(url)).map(([name, value]) => `-H ${quoted(`${name}: ${value}`)}`),
    ...(body === undefined ? [] : ["-H 'Content-Type: application/json'", `-d ${quoted(body)}`]),
  ].join(' \\\n  ');
}
