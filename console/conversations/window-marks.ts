/** Marks of the present window among a conversation's messages: its beginning, its summary and its recall. */
import { recalledSeqs } from 'client/recalled.ts';
import type { ContextInfo, Window, WindowMessage } from 'client/types.ts';
import { endsWithOwnRequest } from 'diagnostics/own-requests.ts';
import { MAY_DIFFER, meaningSentences } from 'diagnostics/recalled.ts';
import { html } from 'htm/preact';
import { counted } from '../../src/base/amounts.ts';
import { call, contextPath } from '../api.ts';
import { linkTo, linkWith } from '../route.ts';
import { numberOf, type Html } from '../ui.ts';
import type { Explanation } from '../window/rows.ts';
import { blocksOf } from './message-parts.ts';
import { content } from './message-view.ts';

export interface WindowMarks {
  /** The first message after all that the window lacks. */
  readonly firstSeq: number;
  /** Messages before `firstSeq` that the window has, such as the system prompt or a task. */
  readonly kept: ReadonlySet<number>;
  /** Messages of the log that the window lacks. */
  readonly leftOut: number;
  /** The last answer was written from another request. */
  readonly isOnlyStored: boolean;
  readonly summary: readonly WindowMessage[];
  /** The passages, and the question that they stand before. */
  readonly recalled: { readonly message: WindowMessage; readonly seq: number } | null;
  /** Whether meaning took part in that recall. Empty without an embedding model. */
  readonly meaning: readonly string[];
}

/** Null if the window has the whole conversation. */
export async function loadMarks(
  info: ContextInfo,
  signal: AbortSignal,
): Promise<WindowMarks | null> {
  const path = `${contextPath(info.id)}/context`;
  const [window, { left_out: runs = [] }] = await Promise.all([
    call<Window>(path, { query: { attachments: 'links' }, signal }),
    call<Explanation>(path, { query: { explain: true, fold: true }, signal }),
  ]);
  const lastLeftOut = runs.at(-1)?.to_seq;
  if (lastLeftOut === undefined) return null;
  const { messages } = window;
  const at = messages.findIndex((message) => recalledSeqs(message) !== null);
  const [passages, question] = at === -1 ? [] : messages.slice(at);
  return {
    firstSeq: messages.find(({ seq = 0 }) => seq > lastLeftOut)?.seq ?? info.last_seq + 1,
    kept: new Set(messages.flatMap(({ seq }) => seq ?? []).filter((seq) => seq < lastLeftOut)),
    leftOut: runs.reduce((sum, run) => sum + run.messages, 0),
    isOnlyStored: endsWithOwnRequest(window),
    summary: messages.filter((message) => message.seq === undefined && message !== passages),
    recalled: passages && question?.seq ? { message: passages, seq: question.seq } : null,
    meaning: meaningSentences(window.recalled ?? {}),
  };
}

/** Above all messages. */
export function leftOutNotice({ id, message_count: count }: ContextInfo, marks: WindowMarks): Html {
  const subject = marks.isOnlyStored ? 'The stored window lacks' : 'The model no longer sees';
  return html`<p class="notice ways">
    ${subject} ${numberOf(marks.leftOut)} of ${counted(count, 'message')}.${' '}
    <a href=${linkWith({ seq: marks.firstSeq })}>Go to where the window begins</a>, or${' '}
    <a href=${linkTo(['conversations', id, 'window'])}>see what left it and why</a>.
  </p>`;
}

/** The marks that stand before the message `seq`. */
export function marksBefore(id: string, seq: number, marks: WindowMarks | null): Html | null {
  if (marks === null) return null;
  return html`${seq === marks.firstSeq ? beginning(marks) : null}
  ${seq === marks.recalled?.seq ? recall(id, marks.recalled.message, marks) : null}`;
}

function beginning({ leftOut, summary }: WindowMarks): Html {
  const lacks = `It lacks ${counted(leftOut, 'earlier message')}`;
  return html`<div class="window-mark">
    <p><strong>The window begins here.</strong> ${lacks}${summary.length > 0 ? ', and has this summary:' : '.'}</p>
    ${summary.map(({ parts }) => blocksOf(parts).map(content))}
  </div>`;
}

function recall(id: string, message: WindowMessage, { meaning }: WindowMarks): Html {
  const links = (recalledSeqs(message) ?? []).map(
    (seq) => html` <a href=${linkTo(['conversations', id], { seq })}>#${seq}</a>`,
  );
  return html`<div class="window-mark">
    <p class="ways"><strong>Recalled for this question</strong> from${links}</p>
    ${meaning.map((sentence) => html`<p>${sentence} ${MAY_DIFFER}</p>`)}
    ${blocksOf(message.parts).map(content)}
  </div>`;
}
