/** The caller in the header, its page with rights and tenant, and the question for a key. */
import type { Access } from 'client/types.ts';
import { html } from 'htm/preact';
import { isTenantName, TENANT_NAMES } from '../src/base/tenant-names.ts';
import { access, choosesTenant, isOperator, may } from './access.ts';
import { apiKey, forgetKey, useKey } from './key.ts';
import { go, linkTo, tenant } from './route.ts';
import { entered, type Html } from './ui.ts';

const KINDS: Readonly<Record<Access['via'], string>> = {
  key: 'Key',
  jwt: 'JWT',
  token: 'Token',
  open: 'No key needed',
};

/** Why the key cannot act in the tenant of the URL; null if it can. */
export function tenantProblem({ operator, tenant: own }: Access): string | null {
  if (tenant.value === '' && own === '*')
    return 'This key acts in any tenant. Choose one under its name, at the top.';
  if (tenant.value === '' || tenant.value === own) return null;
  if (!isTenantName(tenant.value)) return `A tenant has ${TENANT_NAMES}.`;
  return operator || own === '*'
    ? null
    : `This link is for the tenant ${tenant.value}, and this key is not.`;
}

export function Caller({ of, isCurrent }: { of: Access; isCurrent: boolean }): Html {
  const acting = tenantProblem(of) === null && tenant.value !== '' ? tenant.value : of.tenant;
  return html`<a class="caller" href=${linkTo(['access'])} aria-current=${isCurrent ? 'page' : null}>
    <span>${of.name ?? KINDS[of.via]}</span> ${acting === null ? null : html`<strong>${acting}</strong>`}
  </a>`;
}

export function AccessPage(): Html | null {
  if (access.value === null) return null;
  const { via, name, rights, contexts, tenant: own, expires_at: expiry } = access.value;
  const facts = {
    Caller: `${KINDS[via]} ${name ?? ''}${isOperator() ? ' (operator)' : ''}`,
    Tenant: choosesTenant() && tenant.value !== '' ? `${tenant.value} (chosen)` : (own ?? 'none'),
    Rights: rights.join(', ') || 'none',
    Conversations: contexts.includes('*') ? 'all' : contexts.join(', '),
    Expires: expiry === null ? 'never' : new Date(expiry).toLocaleString(),
  };
  const pairs = Object.entries(facts).map(([term, text]) => html`<dt>${term}</dt><dd>${text}</dd>`);
  return html`<div class="access">
    <h1>Access</h1>
    <dl class="pairs">${pairs}</dl>
    ${may('read') || isOperator() ? null : html`<p class="notice">Conversations need the right to read, and the cluster an operator.</p>`}
    ${isOperator() && may('read') ? html`<p><a href=${linkTo(['tenants'], { tenant: '' })}>Choose a tenant</a></p>` : null}
    ${own === '*' && may('read') ? html`<${TenantForm} />` : null}
    ${via === 'open' ? null : html`<${ChangeKey} />`}
  </div>`;
}

/** For a key that acts in any tenant, but may not list them. */
function TenantForm(): Html {
  const submit = (event: SubmitEvent): void =>
    go(linkTo(['conversations'], { tenant: entered(event) }));
  return html`<form onSubmit=${submit}>
    <h2>Act in a tenant</h2>
    <label>Tenant <input defaultValue=${tenant.value} placeholder="none" title=${TENANT_NAMES} autocapitalize="off" /></label>
    <p class="actions"><button class="primary">Show its conversations</button></p>
  </form>`;
}

function ChangeKey(): Html {
  const submit = (event: SubmitEvent): void => {
    useKey(entered(event));
    go(linkTo([], { tenant: '' }));
  };
  return html`<form onSubmit=${submit}>
    <h2>Use another key in this tab</h2>
    <${KeyField} />
    <p class="actions">
      <button>Change the key</button>
      <button type="button" onClick=${forgetKey}>Sign out</button>
    </p>
  </form>`;
}

/** It has no name, so that no form can put it into a URL. A header takes only visible ASCII. */
function KeyField({ isFocused = false }: { readonly isFocused?: boolean }): Html {
  return html`<label>Key <input type="password" autocomplete="off" autofocus=${isFocused} required pattern="\\s*[!-~]+\\s*" title="Letters, digits and punctuation, without spaces" /></label>`;
}

export function KeyForm(): Html {
  const refusal =
    access.value === null
      ? 'This is not a key of the node, or it has expired.'
      : 'The key has expired or was revoked. Enter another one to continue.';
  const submit = (event: SubmitEvent): void => {
    const key = entered(event);
    // The node may know the same key by now.
    useKey('');
    useKey(key);
  };
  return html`<form class="key" onSubmit=${submit}>
    <h1>API key</h1>
    <p>This node asks for a key or token. The console's tabs share it, and forget it when the last one is closed.</p>
    ${apiKey.value === '' ? null : html`<p class="notice bad" role="alert">${refusal}</p>`}
    <${KeyField} isFocused />
    <p class="actions"><button class="primary">Open the console</button></p>
  </form>`;
}
