/** Page "Why didn't it know this?": a phrase, and whether the model had it for each later answer. */
import { sizeText } from 'diagnostics/own-requests.ts';
import {
  explanationOf,
  hasWindow,
  historyOf,
  labelOf,
  summaryOf,
  timeOf,
} from 'diagnostics/why-text.ts';
import { tracePhrase, type Answer, type Mention, type Trace } from 'diagnostics/why.ts';
import type { TraceQuery } from 'diagnostics/why.ts';
import { html } from 'htm/preact';
import { client } from '../api.ts';
import { marked } from '../marked.ts';
import { linkTo, route } from '../route.ts';
import { useCurrent, useReports } from '../search/current.ts';
import { Waiting, type Html, type PageProps } from '../ui.ts';
import { PhraseForm } from './phrase-form.ts';

const COLOURS = {
  had: 'good',
  lost: 'bad',
  absent: 'bad',
  unsaid: 'quiet',
  unavailable: 'warn',
  imported: 'warn',
  unrecorded: 'warn',
  differed: 'warn',
  uncertain: 'warn',
} as const;
/** Longer runs of answers that had the phrase are folded, so that the first loss is in view. */
const RUN_MAX = 3;

export function WhyPage({ id, query }: PageProps): Html {
  const phrase = query.get('q')?.trim() ?? '';
  const to = query.get('to') ?? '';
  const toSeq = /^\d{1,15}$/.test(to) ? Number(to) : undefined;
  const hint = html`<p class="quiet">
    Enter a name, a number or a few words. Each later answer shows whether the model had them,
    and what removed them.
  </p>`;
  const result = html`<${Result} key=${route.value.visit} id=${id} phrase=${phrase} toSeq=${toSeq} />`;
  return html`<div class="why-page">
    <p class="trail"><a href=${linkTo(['conversations', id])}>${id}</a></p>
    <h1>Why didn't it know this?</h1>
    <${PhraseForm} key=${phrase} id=${id} phrase=${phrase} />
    ${phrase === '' ? hint : result}
  </div>`;
}

function Result({ id, phrase, toSeq }: TraceQuery): Html {
  const loaded = useCurrent(
    useReports(id),
    (signal) => tracePhrase(client.value, { id, phrase, toSeq, signal }),
    () => [id],
  );
  const trace = loaded.data;
  if (trace === null) return html`<${Waiting} ...${loaded} />`;
  const [headline, ...details] = summaryOf(trace);
  const pageLink = (text: string, to?: number): Html =>
    html`<a href=${linkTo(['conversations', id, 'why'], { q: phrase, to })}>${text}</a>`;
  return html`
    <p class="notice" role="status"><strong>${headline}</strong> ${details.map((line) => html`<span>${line} </span>`)}</p>
    <p class="steps">
      ${trace.next_to_seq === null ? null : pageLink('Older answers', trace.next_to_seq)}
      ${toSeq === undefined ? null : pageLink('Newest answers')}
    </p>
    <ol class="trace" aria-label="Messages with the phrase, and later answers">${lines(id, trace)}</ol>`;
}

/**
 * The lines of a trace, in the order of the log. An answer that mentions the phrase is listed once.
 */
function lines(id: string, { phrase, mentions, answers }: Trace): Html[] {
  const said = mentions
    .filter((one) => historyOf(one) !== '' || !answers.some(({ seq }) => seq === one.seq))
    .map((one) => ({ seq: one.seq, isPlain: false, line: mentionLine(id, one, phrase) }));
  const answered = answers.map((one, index) => {
    const before = answers[index - 1];
    const isChange = before === undefined || explanationOf(before) !== explanationOf(one);
    const isPlain = one.verdict.state === 'had' && one.meaning === undefined && !isChange;
    return { seq: one.seq, isPlain, line: answerLine(id, one, { phrase, isChange }) };
  });
  const runs: (typeof said)[] = [];
  for (const row of [...answered, ...said].sort((a, b) => a.seq - b.seq)) {
    const run = runs.at(-1);
    if (row.isPlain && run?.[0]?.isPlain === true) run.push(row);
    else runs.push([row]);
  }
  return runs.flatMap((run) => {
    const shown = run.map(({ line }) => line);
    if (run.length <= RUN_MAX) return shown;
    return html`<li class="had"><details>
      <summary>Had it for ${run.length} more answers, #${run[0]?.seq} to #${run.at(-1)?.seq}</summary>
      <ol class="trace">${shown}</ol>
    </details></li>`;
  });
}

function mentionLine(id: string, mention: Mention, phrase: string): Html {
  return html`<li>
    <p class="facts"><strong>Said here</strong>${place(id, mention, phrase)}<span>${historyOf(mention)}</span></p>
    <p dir="auto"><q>${markedLine(mention.text, phrase)}</q></p>
  </li>`;
}

/** `isChange`: the answer before had another reason, so this one states its own. */
function answerLine(
  id: string,
  answer: Answer,
  { phrase, isChange }: { readonly phrase: string; readonly isChange: boolean },
): Html {
  const { verdict, version, text, request } = answer;
  const colour = COLOURS[verdict.state];
  const window = linkTo(['conversations', id, 'window'], { version, q: phrase });
  return html`<li class=${verdict.state}>
    <p class="facts">
      <strong class=${colour}>${labelOf(answer)}</strong>
      ${place(id, answer)}
      ${hasWindow(verdict) ? html`<a href=${window}>What the model saw</a>` : null}
      ${request === undefined ? null : html`<span>${sizeText(request)}</span>`}
    </p>
    <p dir="auto"><q>${markedLine(text, phrase)}</q></p>
    ${isChange ? html`<p class=${colour}>${explanationOf(answer)}</p>` : null}
  </li>`;
}

/** Highlights the phrase in an excerpt, in which all white space is single spaces. */
function markedLine(text: string, phrase: string): ReturnType<typeof marked> {
  return marked(text, [phrase.replace(/\s+/g, ' ')]);
}

function place(id: string, { seq, role, inserted_at: at }: Answer | Mention, q?: string): Html {
  return html`<a href=${linkTo(['conversations', id], { seq, q })}>${role} #${seq}</a>
    <time datetime=${at}>${timeOf(at)}</time>`;
}
