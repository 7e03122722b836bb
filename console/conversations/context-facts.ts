/** Settings, counters and metadata of a conversation, and what can be done with it. */
import type { ContextInfo } from 'client/types.ts';
import { html } from 'htm/preact';
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { covers, may, scopeOf } from '../access.ts';
import { client, contextPath } from '../api.ts';
import { Copy, curlOf } from '../copy.ts';
import { linkTo } from '../route.ts';
import { Confirm, numberOf, Time, useAction, type Html } from '../ui.ts';

/** Characters of a filter, with its field. */
const FILTER_MAX = 256;
/** Characters shown of a value. */
const SHOWN_MAX = 200;
/** Screens with room for the facts beside the messages (conversations.css). */
const WIDE = '(min-width: 901px)';
const POLICIES: Readonly<Record<string, string>> = { last_n: 'newest messages', skip_parts: 'old tool parts go first', summary: 'a summary, and the newest messages', manual: 'no cuts' };

interface FactsProps {
  readonly info: ContextInfo;
  readonly reload: () => void;
  /** Shows or hides removed messages. */
  readonly toggleRemoved: Html | null;
}

export function ContextFacts({ info, reload, toggleRemoved }: FactsProps): Html {
  const { id, status, metadata, policy, model, forked_from: source } = info;
  const [isAsked, ask] = useState(false);
  const [isOpen] = useState(() => matchMedia(WIDE).matches);
  const { run, error } = useAction();
  const undelete = (): Promise<void> => run(() => client.value.undeleteContext(id).then(reload));
  const url = new URL(`../v1${contextPath(id)}/messages?limit=1000`, document.baseURI).href;
  return html`<aside aria-label="Facts"><details open=${isOpen}>
    <summary>${numberOf(info.message_count)} messages, changed <${Time} at=${info.updated_at} /></summary>
    <dl>
      ${status === 'tombstoned' ? html`<${Fact} name="Status"><span class="warn">deleted</span><//>` : null}
      <${Fact} name="Messages">${numberOf(info.message_count)}<//>
      ${toggleRemoved === null ? null : html`<${Fact} name="Removed">${toggleRemoved}<//>`}
      <${Fact} name="Window">${numberOf(info.used_tokens)} of ${numberOf(info.token_budget)} tokens${info.needs_compaction ? html` <span class="warn">${policy.strategy === 'summary' ? 'a summary is still owed' : 'needs compaction'}</span>` : null}<//>
      <${Fact} name="Policy">${POLICIES[policy.strategy]} <span class="quiet">(${policy.strategy})</span><//>
      ${model === null ? null : html`<${Fact} name="Model">${model}<//>`}
      ${info.calibration === 1 && info.fixed_tokens === 0 ? null : html`<${Fact} name="Calibration">× ${Number(info.calibration.toFixed(2))}, + ${numberOf(info.fixed_tokens)} tokens<//>`}
      ${info.ttl_seconds === null ? null : html`<${Fact} name="Kept for">${numberOf(info.ttl_seconds)} s<//>`}
      <${Fact} name="Changed"><${Time} at=${info.updated_at} /><//>
      <${Fact} name="Created"><${Time} at=${info.created_at} /><//>
      <${Fact} name="Version">${numberOf(info.version)}<//>
      ${info.archived_seq === 0 ? null : html`<${Fact} name="Archived">up to #${info.archived_seq}<//>`}
      ${source === undefined ? null : html`<${Fact} name="Copied from"><a href=${covers(source.id) ? linkTo(['conversations', source.id], { seq: source.seq }) : undefined}>${source.id}</a><//>`}
    </dl>
    ${Object.keys(metadata).length === 0 ? null : html`<h2>Metadata</h2><dl>${Object.entries(metadata).map(([key, value]) => html`<${Fact} key=${key} name=${key}><a href=${linkToMetadata(key, value)}>${metadataText(value)}</a><//>`)}</dl>`}
    <p class="actions">
      <${Copy} text=${() => id}>Copy id<//>
      <${Copy} text=${() => curlOf(url)}>Copy curl<//>
      ${status === 'active' && may('write') ? html`<button onClick=${() => ask(true)}>Delete …</button>` : null}
      ${status === 'tombstoned' && may('write') ? html`<button onClick=${undelete}>Undelete</button>` : null}
    </p>
    ${error === null ? null : html`<p class="notice bad" role="alert">${error}</p>`}</details>
    ${isAsked ? html`<${Confirm} title="Delete this conversation?" action="Delete" close=${() => ask(false)} run=${async () => { await client.value.deleteContext(id); reload(); }}>
      <p>It can still be read, but takes no more messages until it is undeleted.</p>
    <//>` : null}
  </aside>`;
}

function Fact({ name, children }: { readonly name: string; readonly children?: ComponentChildren }): Html {
  return html`<div><dt>${name}</dt><dd>${children}</dd></div>`;
}

/** The conversations with the same value; undefined if there is no filter for it. */
export function linkToMetadata(name: string, value: unknown): string | undefined {
  const isIndexed = typeof value !== 'object' && name.length + String(value).length <= FILTER_MAX;
  return isIndexed && scopeOf('').prefixes.length > 0 ? linkTo(['conversations'], { [`metadata.${name}`]: String(value) }) : undefined;
}

export function metadataText(value: unknown): string {
  const text = typeof value === 'object' ? JSON.stringify(value) : String(value);
  return text.length > SHOWN_MAX ? `${text.slice(0, SHOWN_MAX)}…` : text;
}
