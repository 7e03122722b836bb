/** One message of the window page: all of its parts, and why they were sent or not. */
import { seqsText } from 'diagnostics/recalled.ts';
import { html } from 'htm/preact';
import { useEffect } from 'preact/hooks';
import type { JsonObject } from '../../src/base/json.ts';
import { blocksOf, partsOfRequest } from '../conversations/message-parts.ts';
import { content } from '../conversations/message-view.ts';
import { numberOf, Time, useLoaded, Waiting, type Html } from '../ui.ts';
import { loadMessages } from './data.ts';
import { REASONS, reasonOf, ruleOf } from './list.ts';
import type { Explained, Sent, Unsent } from './rows.ts';

export interface WindowDetailProps {
  readonly id: string;
  readonly version: number;
  readonly row: Sent | Unsent;
  readonly onClose: () => void;
}

export function WindowDetail({ id, version, row, onClose }: WindowDetailProps): Html {
  useEffect(() => {
    const close = ({ key }: KeyboardEvent): void => void (key === 'Escape' && onClose());
    addEventListener('keydown', close);
    return () => removeEventListener('keydown', close);
  }, []);
  const { explained } = row;
  return html`<aside class="detail" aria-label="Message">
    <header>
      <h2>${explained === null ? 'Message' : `Message ${numberOf(explained.seq)}`}</h2>
      <button class="link" onClick=${onClose}>Close</button>
    </header>
    ${row.type === 'sent' && explained === null ? html`<${Value} key=${row.position} row=${row} />` : html`<${Stored} key=${explained?.seq} id=${id} version=${version} explained=${explained} />`}
  </aside>`;
}

/** As it was sent. */
function Value({ row: { compaction, recalled, value } }: { readonly row: Sent }): Html {
  return html`
    ${compaction === null ? null : html`<p>From the compaction that made version ${numberOf(compaction)}.</p>`}
    ${recalled === undefined ? null : html`<p>Recalled for the question below it, from ${seqsText(recalled)}. These passages are not stored.</p>`}
    ${partsOfRequest(value as JsonObject).map((part, index) => html`<${Part} key=${index} part=${part} />`)}
    ${source(value)}`;
}

/** From the log, which also has the parts that were not sent. */
function Stored({ id, version, explained }: { readonly id: string; readonly version: number; readonly explained: Explained }): Html {
  const loaded = useLoaded(async (signal) => (await loadMessages(id, version, [explained.seq, explained.seq], signal))[0] ?? null, [id, version]);
  if (loaded.data === null) return html`<${Waiting} ...${loaded} />`;
  const { role, inserted_at: at, parts } = loaded.data;
  return html`
    <p class="quiet">${role}, <${Time} at=${at} />, ${numberOf(explained.token_count)} tokens</p>
    <p>${sentenceOf(explained)}${explained.returned_at_version == null ? '' : ` It had left the window, and returned at version ${numberOf(explained.returned_at_version)}.`}</p>
    ${parts.map((part, index) => html`<${Part} key=${index} part=${part} taken=${explained.parts_taken.find((one) => one.index === index)} />`)}
    ${source(parts)}`;
}

function sentenceOf({ state, rule, at_version: version, parts_taken: taken, parts_shrunk: shrunk, tokens_shown: shown }: Explained): string {
  if (rule === null) return 'Sent as stored.';
  const by = ruleOf({ rule, version: version ?? 0 });
  if (state === 'stripped' && taken.length === 0) return `Sent with ${numberOf(shown)} tokens: ${REASONS[rule === 'budget' ? 'max_result_tokens' : rule]} (${by}).`;
  if (state === 'stripped') return `Sent with ${numberOf(shown)} tokens, without ${taken.length === 1 ? 'one part' : `${taken.length} parts`} (${by})${shrunk?.length ? ', and with a shortened result' : ''}.`;
  return `This message was ${reasonOf({ state, rule })} (${by}).`;
}

function Part({ part, taken }: { readonly part: object; readonly taken?: Explained['parts_taken'][number] | undefined }): Html {
  return html`<section class=${taken === undefined ? 'part' : 'part taken'}>
    ${taken === undefined ? null : html`<p class="warn">${taken.type}: not sent, ${numberOf(taken.tokens)} tokens</p>`}
    ${blocksOf([part]).map(content)}
  </section>`;
}

function source(value: unknown): Html {
  return html`<details class="part"><summary>JSON</summary><pre tabindex="0">${JSON.stringify(value, null, 2)}</pre></details>`;
}
