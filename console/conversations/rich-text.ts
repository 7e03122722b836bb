/** Texts of messages: paragraphs, code and a few marks, never HTML from content. Long ones are folded. */
import { html } from 'htm/preact';
import type { ComponentChildren } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { linesOf, type DataLine } from './data-lines.ts';
import { splitTables, type Table } from './markdown-table.ts';
import { numberOf, type Html } from '../ui.ts';

/** Size of a folded text. Texts of twice that size are folded. */
interface Fold {
  readonly characters: number;
  readonly lines: number;
}
const TEXT_FOLD: Fold = { characters: 1500, lines: 30 };
const JSON_FOLD: Fold = { characters: 1500, lines: 12 };
const SHORT_FOLD: Fold = { characters: 300, lines: 6 };
/** Lines of tool data that a fold shows. */
const DATA_LINES = 8;
const JSON_WIDTH = 56;
/** A run without spaces that is longer than this is data, not text. */
const RUN = /[\w+/=-]{400,}/g;

const FENCE = /^```[^\n]*\n([\s\S]*?)(?:^```[^\S\n]*$|$(?![\s\S]))/gm;
/** Code, strong text, a link, a heading. */
const INLINE = /`([^`\n]+)`|\*\*([^*\n]+)\*\*|(https?:\/\/[^\s<>")\]]*[^\s<>")\].,;:!?])|^#{1,6} +(.*)$/gm;

/** A text with the marks that people and models write. `isAside`: it is folded sooner, as results, thinking and system prompts are. */
export function RichText({ text, isAside = false }: { readonly text: string; readonly isAside?: boolean }): Html {
  return html`<${Folded} text=${text} fold=${isAside ? SHORT_FOLD : TEXT_FOLD}>${(shown: string) => blocks(shown)}<//>`;
}

function blocks(text: string): ComponentChildren {
  const found: ComponentChildren[] = [];
  let end = 0;
  for (const match of text.matchAll(FENCE)) {
    found.push(...paragraphs(text.slice(end, match.index)), html`<pre>${match[1]?.replace(/\n$/, '')}</pre>`);
    end = match.index + match[0].length;
  }
  return [...found, ...paragraphs(text.slice(end))];
}

function paragraphs(text: string): ComponentChildren[] {
  return text.split(/\n\s*\n/).flatMap(splitTables).map((one) => (typeof one !== 'string' ? table(one) : one.trim() === '' ? null : html`<p dir="auto">${inline(one.replace(/^\n+|\s+$/g, ''))}</p>`));
}

function table({ head, isRight, rows }: Table): Html {
  const align = (column: number): string | null => (isRight[column] ? 'number' : null);
  return html`<div class="grid" dir="auto" tabindex="0"><table>
    <thead><tr>${head.map((cell, column) => html`<${cell === '' ? 'td' : 'th'} class=${align(column)}>${inline(cell)}<//>`)}</tr></thead>
    <tbody>${rows.map((row) => html`<tr>${row.map((cell, column) => html`<td class=${align(column)}>${inline(cell)}</td>`)}</tr>`)}</tbody>
  </table></div>`;
}

function inline(text: string): ComponentChildren[] {
  const found: ComponentChildren[] = [];
  let end = 0;
  for (const { 0: all, 1: code, 2: strong, 3: link, 4: heading, index } of text.matchAll(INLINE)) {
    found.push(text.slice(end, index));
    if (code !== undefined) found.push(html`<code>${code}</code>`);
    else if (link !== undefined) found.push(html`<a href=${link} target="_blank" rel="noreferrer">${link}</a>`);
    else found.push(html`<strong>${strong ?? heading?.replaceAll('**', '')}</strong>`);
    end = index + all.length;
  }
  return [...found, text.slice(end)];
}

/** Arguments and results of tools. Values are plain text: they may be code. */
export function Data({ value }: { readonly value: unknown }): Html {
  const [isOpen, open] = useState(false);
  const lines = useMemo(() => linesOf(value), [value]);
  const short = (lines.length > 2 * DATA_LINES ? lines.slice(0, DATA_LINES) : lines).map((line) => ({ ...line, text: shorten(line.text, SHORT_FOLD) }));
  const isFolded = lines.some(({ text }, i) => text !== short[i]?.text);
  const lineOf = ({ depth, label, text }: DataLine): Html => html`<div style=${{ paddingLeft: `${2 * depth}ch` }}>${label === '' ? null : html`<span class="quiet">${label} </span>`}<bdi>${text}</bdi></div>`;
  return html`<div class="rich">
    <div class="data">${(isOpen ? lines : short).map(lineOf)}</div>
    ${isFolded ? html`<button class="link" aria-expanded=${isOpen} onClick=${() => open(!isOpen)}>${isOpen ? 'Show less' : 'Show all'}</button>` : null}
  </div>`;
}

/** JSON, indented where it does not fit into a line. */
export function Json({ value }: { readonly value: unknown }): Html {
  return html`<${Folded} text=${indented(value, '')} fold=${JSON_FOLD}>${(shown: string) => html`<pre>${shown}</pre>`}<//>`;
}

function indented(value: unknown, indent: string): string {
  const short = JSON.stringify(value) ?? '';
  if (typeof value !== 'object' || value === null || short.length + indent.length <= JSON_WIDTH) return short;
  const inner = `${indent}  `;
  const [open, close] = Array.isArray(value) ? '[]' : '{}';
  const members = Object.entries(value).map(([key, one]) => `${inner}${Array.isArray(value) ? '' : `${JSON.stringify(key)}: `}${indented(one, inner)}`);
  return `${open}\n${members.join(',\n')}\n${indent}${close}`;
}

function Folded({ text, fold, children }: { readonly text: string; readonly fold: Fold; readonly children: (text: string) => ComponentChildren }): Html {
  const [isOpen, open] = useState(false);
  const short = useMemo(() => shorten(text, fold), [text]);
  if (short === text) return html`<div class="rich">${children(text)}</div>`;
  return html`<div class="rich">
    ${children(isOpen ? text : short)}
    <button class="link" aria-expanded=${isOpen} onClick=${() => open(!isOpen)}>${isOpen ? 'Show less' : `Show all ${numberOf(text.length)} characters`}</button>
  </div>`;
}

function shorten(text: string, { characters, lines: linesMax }: Fold): string {
  const plain = text.length > 400 ? text.replace(RUN, (run) => `${run.slice(0, 40)}…`) : text;
  const lines = plain.split('\n', linesMax * 2);
  const few = lines.length === linesMax * 2 ? lines.slice(0, linesMax).join('\n') : plain;
  const cut = few.length > 2 * characters ? few.slice(0, characters) : few;
  return cut === text ? text : cut.endsWith('…') ? cut : `${cut.trimEnd()} …`;
}
