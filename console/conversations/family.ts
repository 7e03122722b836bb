/** A family: a context, and those that the gateway has derived from it. */
import { hasCode } from 'client/errors.ts';
import type { ContextEntry } from 'client/types.ts';
import { html } from 'htm/preact';
import { useState } from 'preact/hooks';
import { counted } from '../../src/base/amounts.ts';
import { addSums } from '../../src/base/priced-sums.ts';
import { covers, may, scopeOf } from '../access.ts';
import { client } from '../api.ts';
import { costText } from '../costs/bill.ts';
import { go, linkTo, METADATA } from '../route.ts';
import { Confirm, type Html } from '../ui.ts';

/** The list's filter. */
export const FAMILY = `${METADATA}root_context`;
const POLL_MS = 250;

/** Null without model calls. */
export function costOfAll(contexts: readonly ContextEntry[]): string | null {
  const sums = contexts.flatMap(({ preview }) => preview?.calls?.total ?? []);
  return sums.length === 0 ? null : costText(addSums(sums));
}

interface Props {
  readonly root: string;
  readonly listed: readonly ContextEntry[];
}

export function FamilyBar({ root, listed }: Props): Html {
  const [isAsked, ask] = useState(false);
  const cost = costOfAll(listed);
  const run = () => eraseFamily(root).then(() => go(linkTo(['conversations'])));
  const question = html`<${Confirm} title="Erase this family?" action="Erase" close=${() => ask(false)} run=${run}>
    <p>
      This erases <code>${root}</code> and every conversation that was derived from it, also those
      that the list does not show. It cannot be undone.
    </p>
  <//>`;
  return html`<p class="controls">
      <span role="status">Listed: ${counted(listed.length, 'conversation')} of this family${cost && html`, cost: <strong>${cost}</strong>`}.</span>
      ${may('write') && covers(root) ? html`<button onClick=${() => ask(true)}>Erase the family …</button>` : null}
    </p>
    ${isAsked ? question : null}`;
}

/** The first context goes first, so that nothing is derived from it meanwhile. */
async function eraseFamily(root: string): Promise<void> {
  const store = client.value;
  try {
    while ((await store.deleteContext(root, { purge: true })).status !== 'done')
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  } catch (error) {
    if (!hasCode(error, 'context_not_found')) throw error;
  }
  for (const prefix of scopeOf('').prefixes)
    await store.eraseContexts({ metadata: { root_context: root }, ...(prefix && { prefix }) });
}
