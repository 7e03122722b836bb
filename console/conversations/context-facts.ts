/** Settings, counters and metadata of a conversation, and what can be done with it. */
import type { ContextInfo } from 'client/types.ts';
import { html } from 'htm/preact';
import { useState } from 'preact/hooks';
import { covers, may } from '../access.ts';
import { client, contextPath } from '../api.ts';
import { Copy, curlOf } from '../copy.ts';
import { secondsText } from '../durations.ts';
import { linkToPerson } from '../people/link.ts';
import { go, linkTo, linkWith } from '../route.ts';
import { Confirm, numberOf, problem, Time, useAction, type Html } from '../ui.ts';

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
  /** The page shows removed messages. */
  readonly isAll: boolean;
  /** The log has LangGraph's checkpoints. */
  readonly isThread: boolean;
}

export function ContextFacts({ info, reload, isAll, isThread }: FactsProps): Html {
  const { id, status, metadata, policy, model, forked_from: source } = info;
  const removed = info.last_seq - info.message_count;
  const [isAsked, ask] = useState(false);
  const [isOpen] = useState(() => matchMedia(WIDE).matches);
  const { run, error } = useAction();
  const undelete = (): Promise<void> => run(() => client.value.undeleteContext(id).then(reload));
  const url = new URL(`../v1${contextPath(id)}/messages?limit=1000`, document.baseURI).href;
  return html`<aside aria-label="Facts"><details open=${isOpen}>
    <summary>${numberOf(info.message_count)} ${isThread ? 'stored records' : 'messages'}, changed <${Time} at=${info.updated_at} /></summary>
    <dl class="pairs">
      ${titleOf(info) && html`<dt>Id</dt><dd>${id}</dd>`}
      ${status === 'tombstoned' ? html`<dt>Status</dt><dd><span class="warn">deleted</span></dd>` : null}
      ${info.shared ? html`<dt>User</dt><dd>shared, no owner</dd>` : retainedFact('User', 'user_id', info.retained?.user_id)}
      ${retainedFact('Application', 'app', info.retained?.app)}
      <dt>${isThread ? 'Stored records' : 'Messages'}</dt><dd>${numberOf(info.message_count)}</dd>
      ${removed === 0 ? null : html`<dt>Removed</dt><dd>${numberOf(removed)} <button class="link" onClick=${() => go(linkWith({ all: isAll ? undefined : 1 }), true)}>${isAll ? 'Hide' : 'Show'}</button></dd>`}
      <dt>Window</dt><dd>${numberOf(info.used_tokens)} of ${numberOf(info.token_budget)} tokens${setterNote(info.set_by.token_budget)}${info.needs_compaction ? html` <span class="warn">${policy.strategy === 'summary' ? 'a summary is still owed' : 'needs compaction'}</span>` : null}</dd>
      <dt>Policy</dt><dd>${POLICIES[policy.strategy]} <span class="quiet">(${policy.strategy})</span>${setterNote(info.set_by.policy)}</dd>
      ${model === null ? null : html`<dt>Model</dt><dd>${model}</dd>`}
      ${info.calibration === 1 && info.fixed_tokens === 0 ? null : html`<dt>The provider counts</dt><dd>${Number(info.calibration.toFixed(2))} times our tokens, plus ${numberOf(info.fixed_tokens)}</dd>`}
      ${info.ttl_seconds === null ? null : html`<dt>Kept for</dt><dd>${secondsText(info.ttl_seconds)}${setterNote(info.set_by.ttl_seconds)}</dd>`}
      <dt>Changed</dt><dd><${Time} at=${info.updated_at} /></dd>
      <dt>Created</dt><dd><${Time} at=${info.created_at} /></dd>
      <dt>Version</dt><dd>${numberOf(info.version)}</dd>
      ${info.archived_seq === 0 ? null : html`<dt>Archived</dt><dd>up to #${info.archived_seq}</dd>`}
      ${source === undefined ? null : html`<dt>Copied from</dt><dd><a href=${covers(source.id) ? linkTo(['conversations', source.id], { seq: source.seq }) : undefined}>${source.id}</a></dd>`}
    </dl>
    ${Object.keys(metadata).length === 0 ? null : html`<h2>Metadata</h2><dl class="pairs">${Object.entries(metadata).map(([key, value]) => html`<dt>${key}</dt><dd><a href=${linkToMetadata(key, value)}>${metadataText(value)}</a></dd>`)}</dl>`}
    <p class="actions">
      <${Copy} text=${() => id}>Copy id<//>
      <${Copy} text=${() => curlOf(url)}>Copy curl<//>
      ${status === 'active' && may('write') ? html`<button onClick=${() => ask(true)}>Delete …</button>` : null}
      ${status === 'tombstoned' && may('write') ? html`<button onClick=${undelete}>Undelete</button>` : null}
    </p>
    ${problem(error)}</details>
    ${isAsked ? html`<${Confirm} title="Delete this conversation?" action="Delete" close=${() => ask(false)} run=${async () => { await client.value.deleteContext(id); reload(); }}>
      <p>It can still be read, but takes no more messages until it is undeleted.</p>
    <//>` : null}
  </aside>`;
}

/** An owner or application that the metadata does not name. */
function retainedFact(title: string, field: string, value: string | undefined): Html | null {
  if (value === undefined) return null;
  return html`<dt>${title}</dt><dd><a href=${linkToMetadata(field, value)}>${value}</a> <span class="quiet" title="The metadata does not name it, and it still holds.">(retained)</span></dd>`;
}

/** '' if the metadata has none. */
export function titleOf({ metadata: { title } }: ContextInfo): string {
  return typeof title === 'string' ? metadataText(title.trim()) : '';
}

/** The conversations with the same value, or of that user; undefined if there is no filter for it. */
export function linkToMetadata(name: string, value: unknown): string | undefined {
  const isIndexed = typeof value !== 'object' && name.length + String(value).length <= FILTER_MAX;
  if (isIndexed && name === 'user_id') return linkToPerson(String(value));
  return isIndexed ? linkTo(['conversations'], { [`metadata.${name}`]: String(value) }) : undefined;
}

export function metadataText(value: unknown): string {
  const text = typeof value === 'object' ? JSON.stringify(value) : String(value);
  return text.length > SHOWN_MAX ? `${text.slice(0, SHOWN_MAX)}…` : text;
}

const SETTERS = { default: 'by default', app: 'by its application', model: "by the model's size" };

/** Null for a caller's choice. */
function setterNote(setter: ContextInfo['set_by']['token_budget']): Html | null {
  return setter === 'caller' ? null : html` <span class="quiet">${SETTERS[setter]}</span>`;
}
