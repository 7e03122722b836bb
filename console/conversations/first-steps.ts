/** Shown in place of the list while there is no conversation: commands that make some. */
import { html } from 'htm/preact';
import { shellWord } from '../../src/base/shell-word.ts';
import { may } from '../access.ts';
import { Copy, curlOf } from '../copy.ts';
import { apiKey } from '../key.ts';
import { linkTo, tenant } from '../route.ts';
import type { Html } from '../ui.ts';

const BODY = '{"create":{},"message":{"role":"user","content":"My name is Ada."}}';

/** `prefix`: of the ids that the key covers. */
export function FirstSteps({ prefix }: { readonly prefix: string }): Html {
  const none = 'No conversations yet. They appear here when an application stores a message.';
  if (!may('write')) return html`<p class="quiet" role="status">${none}</p>`;
  const node = new URL('..', document.baseURI).href.slice(0, -1);
  const url = `${node}/v1/contexts/${encodeURIComponent(`${prefix}demo`)}/messages`;
  const flags = `--url ${shellWord(node)}${tenant.value && ` --tenant ${tenant.value}`}`;
  const step = (text: string, command: string): Html => html`<p>${text}</p>
    <div class="source"><${Copy} text=${() => command}>Copy<//><pre>${command}</pre></div>`;
  return html`<div class="first-steps">
    <p>${none} ${apiKey.value && html`For these commands, set <code>FASTPACA_API_KEY</code> to your key.`}</p>
    ${step('Store a first message:', curlOf(url, { method: 'POST', body: BODY }))}
    ${prefix ? null : step('Or import the samples of a checkout. Your own chats load in the same way:', `npx fastpaca import samples/conversations.jsonl ${flags}`)}
    <p class="ways"><a href=${linkTo(['api'])}>Try the other calls</a>, or list <a href=${linkTo(['conversations'], { status: 'tombstoned' })}>deleted conversations</a>.</p>
  </div>`;
}
