/** Shown in place of the list while there is no conversation. */
import { html } from 'htm/preact';
import { may } from '../access.ts';
import { Copy, curlOf } from '../copy.ts';
import { linkTo } from '../route.ts';
import type { Html } from '../ui.ts';

const BODY = '{"create":{},"messages":[{"role":"user","content":"Hello"}]}';

/** `prefix`: of the ids that the key covers. */
export function FirstSteps({ prefix }: { readonly prefix: string }): Html {
  if (!may('write')) {
    return html`<p class="quiet" role="status">
      No conversations yet. They appear here when an application appends its first message.
    </p>`;
  }
  const id = encodeURIComponent(`${prefix}demo`);
  const url = new URL(`../v1/contexts/${id}/messages`, document.baseURI).href;
  const command = curlOf(url, { method: 'POST', body: BODY });
  return html`<div class="first-steps">
    <h2>No conversations yet</h2>
    <p>A conversation begins with its first message. Send one, and it appears here:</p>
    <pre>${command}</pre>
    <p class="actions"><${Copy} text=${() => command}>Copy the command<//></p>
    <p>
      <code>fastpaca import FILE</code> brings in existing chats.${' '}
      <a href=${linkTo(['api'])}>Try the other calls</a>.
    </p>
  </div>`;
}
