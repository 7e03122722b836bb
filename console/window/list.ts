/** List of the window page. Only lines near the view are in the document. */
import { html } from 'htm/preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { counted } from '../../src/base/amounts.ts';
import { previewOf } from '../conversations/previews.ts';
import { numberOf, type Html } from '../ui.ts';
import type { Explained, Fold, Row, Sent, Unsent } from './rows.ts';

/** Heights of a line in pixels, on wide and on narrow screens. */
const HEIGHTS = [32, 54] as const;
const NARROW = matchMedia('(max-width: 640px)');
/** Lines beyond the view, for the keyboard and fast scrolling. */
const BEYOND = 20;

type Rule = NonNullable<Explained['rule']>;

export const REASONS: Readonly<Record<Rule, string>> = {
  last_n: 'the window was full',
  skip_parts: 'only old tool calls, results or reasoning',
  steps: 'the window was full, so the first steps left',
  late_result: 'the call of this result had left',
  bounds: 'the window reached a bound',
  compact: 'a compaction replaced the window',
  budget: 'no room in the budget',
  cache_cost: 'a cut cost less than further growth',
  cache_expired: 'the prompt cache had expired, so a cut was free',
  mask: 'a note in place of the result',
  max_result_tokens: 'head and tail of the result',
};

export function reasonOf({ state, rule }: { readonly state: Explained['state']; readonly rule: Rule }): string {
  return state === 'summarised' ? 'replaced by a summary' : `left out: ${REASONS[rule]}`;
}

export interface WindowListProps {
  readonly rows: readonly Row[];
  readonly selected: string | null;
  readonly onSelect: (key: string) => void;
  readonly onOpen: (fold: Fold) => void;
  /** Text of the line where the reused beginning ends. */
  readonly edge: string;
}

export function keyOf(row: Row): string {
  switch (row.type) {
    case 'sent': return row.seq === null ? `position ${row.position}` : `seq ${row.seq}`;
    case 'unsent': return `seq ${row.explained.seq}`;
    case 'fold': return `fold ${row.from_seq}`;
    case 'edge': return 'edge';
  }
}

export function WindowList({ rows, selected, onSelect, onOpen, edge }: WindowListProps): Html {
  const list = useRef<HTMLOListElement>(null);
  const height = HEIGHTS[NARROW.matches ? 1 : 0];
  const [first, setFirst] = useState(0);
  useEffect(() => {
    const measure = (): void => setFirst(Math.max(0, Math.floor(-(list.current?.getBoundingClientRect().top ?? 0) / height) - BEYOND));
    measure();
    addEventListener('scroll', measure, { passive: true });
    addEventListener('resize', measure);
    return () => {
      removeEventListener('scroll', measure);
      removeEventListener('resize', measure);
    };
  }, [height]);
  const from = Math.min(first, Math.max(0, rows.length - BEYOND));
  const shown = rows.slice(from, from + Math.ceil(innerHeight / height) + 2 * BEYOND);
  const space = { paddingTop: `${from * height}px`, paddingBottom: `${(rows.length - from - shown.length) * height}px` };
  return html`<ol ref=${list} class="window" style=${space}>${shown.map((row, index) => {
    const key = keyOf(row);
    return html`<li key=${key} style=${{ height: `${height}px` }} aria-posinset=${from + index + 1} aria-setsize=${rows.length}><${Line} row=${row} edge=${edge} isSelected=${key === selected} onSelect=${() => onSelect(key)} onOpen=${onOpen} /></li>`;
  })}</ol>`;
}

interface LineProps extends Pick<WindowListProps, 'onOpen' | 'edge'> {
  readonly row: Row;
  readonly isSelected: boolean;
  readonly onSelect: () => void;
}

function Line({ row, edge, isSelected, onSelect, onOpen }: LineProps): Html {
  if (row.type === 'edge') return html`<p class="edge">${edge}</p>`;
  if (row.type === 'fold') {
    return html`<button class="line fold" onClick=${() => onOpen(row)}>
      <span class="place">${row.from_seq === row.to_seq ? numberOf(row.from_seq) : `${numberOf(row.from_seq)} – ${numberOf(row.to_seq)}`}</span>
      <span class="text">${numberOf(row.messages)} ${reasonOf(row)}</span>
      <span class="why">${versionOf('by', row)}</span>
    </button>`;
  }
  return html`<button class="line ${row.type === 'unsent' ? 'unsent' : row.isReused ? 'reused' : 'new'}" aria-pressed=${isSelected} onClick=${onSelect}>${row.type === 'sent' ? sentCells(row) : unsentCells(row)}</button>`;
}

/** How a message that was sent differs from one that simply stayed. */
function changesOf({ rule, at_version, returned_at_version: returned, parts_taken: { length: taken }, parts_shrunk: shrunk = [] }: Explained): string {
  const version = at_version ?? 0;
  const changes = returned == null ? [] : [`returned at version ${numberOf(returned)}`];
  if (taken > 0) changes.push(`${taken === 1 ? '1 part' : `${taken} parts`} removed: ${ruleOf({ rule: rule === 'steps' ? rule : 'skip_parts', version })}`);
  // Beside removed parts, the version is theirs.
  if (shrunk[0] !== undefined) changes.push(`shortened: ${taken > 0 ? shrunk[0].rule : ruleOf({ rule: shrunk[0].rule, version })}`);
  return changes.join('; ');
}

function sentCells({ seq, position, compaction, role, text, tokens, isEstimate, explained }: Sent): Html {
  const changes = explained === null ? '' : changesOf(explained);
  return html`
    <span class="place">${compaction === null ? numberOf(seq ?? position) : ''}</span>
    <span class="role">${role}</span>
    <span class="text" dir="auto">${text}</span>
    <span class="why">${compaction === null ? changes : ruleOf({ rule: 'compact', version: compaction })}</span>
    <span class="tokens">${isEstimate ? '≈ ' : ''}${counted(tokens, 'token')}</span>`;
}

function unsentCells({ explained: { seq, rule, at_version: version, token_count: tokens }, message }: Unsent): Html {
  return html`
    <span class="place">${numberOf(seq)}</span>
    <span class="role">${message?.role}</span>
    <span class="text" dir="auto">${message === null ? 'Loading …' : previewOf(message.parts)}</span>
    <span class="why">not sent ${versionOf('since', { rule, at_version: version })}</span>
    <span class="tokens">${counted(tokens, 'token')}</span>`;
}

/** A run may have left in several cuts, and has the version of the last. */
function versionOf(word: 'by' | 'since', { rule, at_version: version }: Pick<Explained, 'rule' | 'at_version'>): string {
  return rule === 'budget' ? '' : `${word} version ${numberOf(version ?? 0)}`;
}

export function ruleOf({ rule, version }: { readonly rule: Rule; readonly version: number }): string {
  return rule === 'budget' ? rule : `${rule}, version ${numberOf(version)}`;
}
