/** Markdown as elements, from the tokens of `marked`. HTML and images stay text. */
import { html } from 'htm/preact';
import { Marked, type MarkedToken, type Token, type Tokens } from 'marked';
import type { ComponentChildren } from 'preact';
import type { Html } from '../ui.ts';

/** Tags such as `<think>` are text, so the Markdown between them counts. */
const marked = new Marked({ tokenizer: { html: () => undefined, tag: () => undefined } });

export function markdown(text: string): ComponentChildren {
  try {
    return blocks(marked.lexer(text));
  } catch {
    // Thousands of nested quotes overflow the lexer's stack.
    return paragraph(text);
  }
}

const paragraph = (content: ComponentChildren): Html => html`<p dir="auto">${content}</p>`;
const blocks = (tokens: Token[]): ComponentChildren => (tokens as MarkedToken[]).map(block);
const inlines = (tokens: Token[]): ComponentChildren => (tokens as MarkedToken[]).map(inline);

function block(token: MarkedToken): ComponentChildren {
  switch (token.type) {
    case 'space':
    case 'checkbox':
      return null;
    case 'code':
      return html`<pre>${token.text}</pre>`;
    case 'heading':
      return paragraph(html`<strong>${inlines(token.tokens)}</strong>`);
    case 'blockquote':
      // `>>>` is Python's prompt, not a quote.
      return token.raw.startsWith('>>>')
        ? paragraph(token.raw.trimEnd())
        : html`<blockquote>${blocks(token.tokens)}</blockquote>`;
    case 'list':
      return list(token);
    case 'table':
      return hasExtraCells(token) ? paragraph(token.raw.trimEnd()) : table(token);
    case 'paragraph':
    case 'text':
      return paragraph(inlines(token.tokens ?? [token]));
    default:
      return paragraph(token.raw.trimEnd());
  }
}

/** Underscores and single stars are as often part of a name or a formula as they are marks. */
function inline(token: MarkedToken): ComponentChildren {
  if (token.type === 'codespan') return html`<code>${token.text}</code>`;
  if (token.type === 'strong' && token.raw.startsWith('**'))
    return html`<strong>${inlines(token.tokens)}</strong>`;
  if (token.type === 'em' || token.type === 'del') {
    const mark = token.raw.slice(0, (token.raw.length - token.text.length) / 2);
    return [mark, inlines(token.tokens), mark];
  }
  if (token.type !== 'link' || !/^https?:\/\//i.test(token.href)) return token.raw;
  return html`<a href=${token.href} target="_blank" rel="noreferrer">${token.raw}</a>`;
}

function list({ ordered, items }: Tokens.List): Html {
  const rows = items.map((item) => {
    // Each item keeps the number that its author gave it.
    const number = ordered ? Number.parseInt(item.raw) : null;
    return html`<li value=${number} data-mark=${checkboxOf(item)}>${blocks(item.tokens)}</li>`;
  });
  return html`<${ordered ? 'ol' : 'ul'} dir="auto">${rows}<//>`;
}

function checkboxOf({ task, checked }: Tokens.ListItem): string | null {
  if (!task) return null;
  return checked ? '☑' : '☐';
}

/** Markdown drops the cells of a row that its header lacks. */
function hasExtraCells({ raw, header }: Tokens.Table): boolean {
  const cellsIn = (line: string): number =>
    line
      .trim()
      .replace(/^\||\|$/g, '')
      .split(/(?<!\\)\|/).length;
  return raw.split('\n').some((line) => cellsIn(line) > header.length);
}

function table({ header, rows }: Tokens.Table): Html {
  const cell = (tag: string, { align, tokens }: Tokens.TableCell): Html =>
    html`<${tag} class=${align === 'right' ? 'number' : null}>${inlines(tokens)}<//>`;
  return html`<div class="grid" dir="auto" tabindex="0"><table>
    <thead><tr>${header.map((each) => cell(each.text === '' ? 'td' : 'th', each))}</tr></thead>
    <tbody>${rows.map((row) => html`<tr>${row.map((each) => cell('td', each))}</tr>`)}</tbody>
  </table></div>`;
}
