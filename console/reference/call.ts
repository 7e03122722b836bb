/** One call of the API: its parameters, body and answers, as curl with the values that were entered, and sent if it only reads. */
import { html } from 'htm/preact';
import { useState } from 'preact/hooks';
import { get } from '../api.ts';
import { Copy, curlOf } from '../copy.ts';
import { describe, exampleOf, type ApiCall, type OpenApi, type Parameter } from './openapi.ts';
import { Prose, SchemaView } from './schema-view.ts';
import { numberOf, problem, useAction, valueOf, type Html } from '../ui.ts';

/** Characters of an answer that are shown. */
const SHOWN = 100_000;
const JSON_TYPE = 'application/json';
const PLACES = ['path', 'query', 'header'] as const;

type Values = Readonly<Record<string, string>>;

export function CallView({ api, call }: { readonly api: OpenApi; readonly call: ApiCall }): Html {
  const { method, path, summary, description = '', parameters = [], requestBody, responses } = call;
  const schema = requestBody?.content[JSON_TYPE]?.schema;
  const [values, setValues] = useState<Values>({});
  const [body, setBody] = useState(() => (schema === undefined ? undefined : JSON.stringify(exampleOf(api, schema), null, 2)));
  const url = urlOf(call, values);
  const answers = Object.entries(responses);
  const errors = answers.filter(([status]) => Number(status) >= 400);
  return html`<article>
    <h1>${summary}</h1>
    <p class="path"><span class="method ${method.toLowerCase()}">${method}</span> <code>${path}</code></p>
    <${Prose} text=${description} />
    ${parameters.length === 0 ? null : html`<h2>Parameters</h2>
      <ul class="fields">${PLACES.flatMap((place) => parameters.filter((one) => one.in === place)).map((one) => html`<${ParameterView} key=${one.name} api=${api} parameter=${one} value=${values[one.name] ?? ''} onInput=${(value: string) => setValues({ ...values, [one.name]: value })} />`)}</ul>`}
    ${schema === undefined ? null : html`<h2>Body</h2>
      <textarea aria-label="Body" spellcheck=${false} rows=${Math.min(16, (body ?? '').split('\n').length)} value=${body} onInput=${(event: InputEvent) => setBody(valueOf(event))}></textarea>
      <${SchemaView} api=${api} schema=${schema} />`}
    <h2>Try it</h2>
    <${TryIt} method=${method} url=${url} body=${body} isStream=${responses['200']?.content?.['text/event-stream'] !== undefined} />
    <h2>Answers</h2>
    ${answers.filter(([status]) => Number(status) < 400).map(([status, { description: meaning, content = {} }]) => html`<section key=${status}>
      <h3>${status} <span class="quiet">${meaning}</span></h3>
      ${Object.entries(content).map(([type, { schema: answer }]) => html`${type === JSON_TYPE ? null : html`<p class="quiet">${type}</p>`}${answer === undefined ? null : html`<${SchemaView} api=${api} schema=${answer} />`}`)}
    </section>`)}
    ${errors.length === 0 ? null : html`<h2>Errors</h2>
      <dl class="pairs">${errors.map(([status, { description: codes }]) => html`<dt key=${status}>${status}</dt><dd><${Prose} text=${codes} /></dd>`)}</dl>`}
  </article>`;
}

interface ParameterViewProps {
  readonly api: OpenApi;
  readonly parameter: Parameter;
  readonly value: string;
  readonly onInput: (value: string) => void;
}

function ParameterView({ api, parameter: { in: place, name, description = '', required, schema }, value, onInput }: ParameterViewProps): Html {
  const options = (schema.enum ?? (schema.type === 'boolean' ? [true, false] : undefined))?.filter((one) => one !== schema.default);
  const input = (event: Event): void => onInput(valueOf(event));
  const hint = name === 'metadata' ? 'user_id=u-17' : schema.default === undefined ? '' : String(schema.default);
  return html`<li class="parameter">
    <div><code>${name}</code> <span class="quiet">${describe(api, schema)}${place === 'header' ? ', header' : ''}${required === true ? '' : ', optional'}</span><${Prose} text=${description} /></div>
    ${place === 'header' ? null : options === undefined
      ? html`<input aria-label=${name} autocomplete="off" placeholder=${hint} value=${value} onInput=${input} />`
      : html`<select aria-label=${name} value=${value} onChange=${input}><option value="">${hint}</option>${options.map((one) => html`<option key=${one}>${String(one)}</option>`)}</select>`}
  </li>`;
}

/** Names stand for path parameters without a value. */
function urlOf({ path, parameters = [] }: ApiCall, values: Values): string {
  const filled = path.replaceAll(/\{(\w+)\}/g, (whole, name: string) => (values[name] ? encodeURIComponent(values[name]) : whole));
  const query = parameters.flatMap(({ in: place, name }) => {
    const value = values[name] ?? '';
    return place !== 'query' || value === '' ? [] : [[name, value]];
  });
  return `${new URL('..', document.baseURI).href}${filled.slice(1)}${query.length === 0 ? '' : `?${new URLSearchParams(query)}`}`;
}

function TryIt({ method, url, body, isStream }: { readonly method: string; readonly url: string; readonly body: string | undefined; readonly isStream: boolean }): Html {
  const [answer, setAnswer] = useState<Html | null>(null);
  const { run, error } = useAction();
  const curl = `${curlOf(url, { method, body })}${isStream ? " \\\n  -N -H 'Accept: text/event-stream'" : ''}`;
  // The answer is shown once it has ended, which a stream does not.
  const canSend = method === 'GET' && !isStream;
  const missing = /\{(\w+)\}/.exec(url)?.[1];
  const send = (): Promise<void> => run(() => answerTo(url).then(setAnswer));
  return html`
    <pre tabindex="0">${curl}</pre>
    <p class="actions">
      <${Copy} text=${() => curl}>Copy curl</${Copy}>
      ${canSend ? html`<button class="primary" disabled=${missing !== undefined} onClick=${send}>Send</button>` : null}
      ${canSend && missing !== undefined ? html`<span class="quiet">Enter <code>${missing}</code> to send it from here.</span>` : null}
    </p>
    ${problem(error) ?? answer}`;
}

async function answerTo(url: string): Promise<Html> {
  const start = performance.now();
  const response = await get(url);
  const body = await response.text();
  const text = response.headers.get('content-type')?.startsWith(JSON_TYPE) ? JSON.stringify(JSON.parse(body), null, 2) : body;
  return html`<section class="answer" aria-label="Answer">
    <p role="status"><strong class=${response.ok ? 'good' : 'bad'}>${response.status}</strong> <span class="quiet">${numberOf(Math.round(performance.now() - start))} ms, ${numberOf(text.length)} characters</span></p>
    <pre tabindex="0">${text.slice(0, SHOWN)}${text.length > SHOWN ? ' …' : ''}</pre>
  </section>`;
}
