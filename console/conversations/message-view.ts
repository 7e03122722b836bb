/** One message as people read it: calls beside their results, files, and its JSON on demand. */
import type { Message } from 'client/types.ts';
import { html } from 'htm/preact';
import { useState } from 'preact/hooks';
import { counted } from '../../src/base/amounts.ts';
import { speakerNamed } from '../../src/base/roles.ts';
import { Attachment } from './attachment.ts';
import { Copy } from '../copy.ts';
import { blocksOf, type Block, type CallBlock, type ResultBlock } from './message-parts.ts';
import type { Answer, Entry, MessageLog } from './message-log.ts';
import { Data, Json, RichText } from './rich-text.ts';
import { linkTo } from '../route.ts';
import { type Html } from '../ui.ts';


interface MessageProps {
  readonly context: string;
  readonly seq: number;
  readonly entry: Entry;
  readonly log: MessageLog;
  readonly isSelected: boolean;
  /** Of the message before, to show only changes of the day. */
  readonly previousAt: string | null;
  /** The provider's tokens for one counted token. */
  readonly calibration: number;
  readonly isImported: boolean;
}

export function MessageView({ context, seq, entry, log, isSelected, previousAt, calibration, isImported }: MessageProps): Html {
  const [opened, open] = useState<'json' | 'former' | null>(null);
  const { message, blocks, former, isRemoved } = entry;
  const { role, version = 0, inserted_at: at } = message;
  const tokens = Math.round(message.token_count * calibration);
  const isAnswer = speakerNamed(role) === 'assistant';
  const shown = speakerNamed(role) === 'system' ? blocks.map((block) => ({ ...block, isSystem: true })) : blocks;
  // The model wrote its answer after the window before it.
  const window = linkTo(['conversations', context, 'window'], { version: isAnswer ? version - 1 : version });
  const toggle = (what: typeof opened) => (): void => open(opened === what ? null : what);
  const time = new Date(at);
  const day = time.toDateString();
  return html`<article class=${`message ${speakerNamed(role)}${isRemoved ? ' removed' : ''}${isSelected ? ' selected' : ''}`} aria-labelledby=${`m${seq}`}>
    <header>
      <strong id=${`m${seq}`}>${role}</strong>
      <a href=${linkTo(['conversations', context], { seq })} aria-label=${`Message ${seq}`}>#${seq}</a>
      <time datetime=${at} title=${day}>${previousAt !== null && new Date(previousAt).toDateString() === day ? '' : `${day.slice(4)}, `}${time.toTimeString().slice(0, 8)}</time>
      <span>${counted(tokens, 'token')}</span>
      ${isRemoved ? html`<span class="warn">removed</span>` : null}
      ${former.length === 0 ? null : html`<button class="link" aria-expanded=${opened === 'former'} onClick=${toggle('former')}>edited</button>`}
      ${isAnswer && !isImported ? html`<a class="saw" href=${window}>What the model saw</a>` : null}
      ${isAnswer && isImported ? html`<span>imported, window unknown</span>` : null}
      <span class="more">
        ${isAnswer ? null : html`<a href=${window}>Window after this</a>`}
        <button class="link" aria-expanded=${opened === 'json'} onClick=${toggle('json')}>JSON</button>
      </span>
    </header>
    ${opened === 'json' ? html`<div class="source"><${Copy} text=${() => JSON.stringify(message, null, 2)}>Copy<//><${Json} value=${message} /></div>` : null}
    ${opened === 'former' ? former.map((one) => html`<${Former} message=${one} />`) : null}
    ${opened === 'json' ? null : shown.map((block) => html`<${BlockView} block=${block} context=${context} log=${log} isSelected=${isSelected} calibration=${calibration} />`)}
  </article>`;
}

function Former({ message }: { readonly message: Message }): Html {
  return html`<div class="former"><p class="quiet">Until version ${message.replaced_at_version}</p>${blocksOf(message.parts).map((block) => html`<${Content} block=${block} />`)}</div>`;
}

/** A block in the log, where calls have their results beside them. */
function BlockView({ block, context, log, isSelected, calibration }: Pick<MessageProps, 'context' | 'log' | 'isSelected' | 'calibration'> & { readonly block: Block }): Html | null {
  if (block.type === 'call') {
    const answers = log.answersOf(block).map((answer) => {
      // Only whole messages have a count.
      const { message, blocks } = log.entry(answer.seq) ?? {};
      return { ...answer, tokens: blocks?.length === 1 && message !== undefined ? Math.round(message.token_count * calibration) : undefined };
    });
    return html`<${Call} call=${block} context=${context} answers=${answers} />`;
  }
  if (block.type === 'result' && !isSelected && log.hasCall(block)) return null;
  return html`<${Content} block=${block} />`;
}

/** Whether the message has nothing but results that are shown beside their calls. */
export function isShownElsewhere({ blocks }: Entry, log: MessageLog): boolean {
  return blocks.length > 0 && blocks.every((block) => block.type === 'result' && log.hasCall(block));
}

export function Content({ block }: { readonly block: Block }): Html {
  switch (block.type) {
    case 'text':
      return html`<${RichText} text=${block.text} isAside=${block.isSystem} />`;
    case 'reasoning':
      return html`<div class="reasoning"><p>Thinking</p><${RichText} text=${block.text} isAside /></div>`;
    case 'json':
      return html`<${Data} value=${block.value} />`;
    case 'file':
      return html`<${Attachment} file=${block} />`;
    case 'call':
      return html`<${Call} call=${block} context="" answers=${[]} />`;
    case 'result':
      return html`<${Result} result=${block} />`;
  }
}

function Call({ call, context, answers }: { readonly call: CallBlock; readonly context: string; readonly answers: readonly (Answer & { readonly tokens?: number | undefined })[] }): Html {
  const { name, input, output } = call;
  const isEmpty = input === '' || (typeof input === 'object' && input !== null && Object.keys(input).length === 0);
  return html`<div class="call">
    <div><p><code>${name}</code></p>${isEmpty ? null : html`<${Data} value=${input} />`}</div>
    ${output === null ? null : html`<${Result} result=${output} />`}
    ${answers.map(({ seq, result, tokens }) => html`<${Result} key=${seq} result=${result} seq=${seq} tokens=${tokens} link=${linkTo(['conversations', context], { seq })} />`)}
    ${output === null && answers.length === 0 && call.id !== '' && context !== '' ? html`<p class="quiet">No result</p>` : null}
  </div>`;
}

/** `seq`: of its message, if that is another one. */
function Result({ result: { blocks, isError }, seq, tokens, link }: { readonly result: ResultBlock; readonly seq?: number; readonly tokens?: number; readonly link?: string }): Html {
  const name = isError ? 'Error' : 'Result';
  return html`<div class="result">
    <p class=${isError ? 'bad' : 'quiet'}>${seq === undefined ? name : html`<a href=${link}>${name} #${seq}</a>`}${tokens === undefined ? '' : `, ${counted(tokens, 'token')}`}</p>
    ${blocks.length === 0 ? html`<p class="quiet">Empty</p>` : blocks.map((block) => (block.type === 'text' ? html`<${RichText} text=${block.text} isAside />` : html`<${Content} block=${block} />`))}
  </div>`;
}
