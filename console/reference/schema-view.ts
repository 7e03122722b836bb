/** Fields of a JSON schema, with their types. Deeper fields are folded. */
import { html } from 'htm/preact';
import { describe, resolve, typeOf, type OpenApi, type Schema } from './openapi.ts';
import type { Html } from '../ui.ts';

export interface SchemaViewProps {
  readonly api: OpenApi;
  readonly schema: Schema;
}

/** Objects of a schema: itself, its items or its variants. */
function objectsOf(api: OpenApi, given: Schema): Schema[] {
  const schema = resolve(api, given);
  if (schema.properties !== undefined) return [schema];
  return [...(schema.oneOf ?? schema.anyOf ?? []), ...(schema.items === undefined ? [] : [schema.items])].flatMap((one) => objectsOf(api, one));
}

export function SchemaView({ api, schema }: SchemaViewProps): Html | null {
  const objects = objectsOf(api, schema);
  if (objects.length === 0) return html`<p class="quiet">${typeOf(api, schema)}</p>`;
  return html`${objects.map((object, index) => html`
    ${objects.length === 1 ? null : html`<p class="variant">${index === 0 ? 'Either' : 'Or'} <strong>${object.title ?? ''}</strong></p><${Prose} text=${object.description ?? ''} />`}
    <ul class="fields">${Object.entries(object.properties ?? {}).map(([name, field]) => html`<${Field} key=${name} api=${api} name=${name} schema=${field} isRequired=${object.required?.includes(name) === true} />`)}</ul>`)}`;
}

function Field({ api, name, schema, isRequired }: SchemaViewProps & { readonly name: string; readonly isRequired: boolean }): Html {
  const head = html`<code>${name}</code> <span class="quiet">${describe(api, schema)}${isRequired ? '' : ', optional'}</span>`;
  return html`<li>
    ${objectsOf(api, schema).length === 0 ? head : html`<details><summary>${head}</summary><${SchemaView} api=${api} schema=${schema} /></details>`}
    <${Prose} text=${resolve(api, schema).description ?? ''} />
  </li>`;
}

/** Text in which backticks mark code. */
export function Prose({ text }: { readonly text: string }): Html | null {
  return text === '' ? null : html`<p class="prose">${text.split('`').map((piece, index) => (index % 2 === 0 ? piece : html`<code>${piece}</code>`))}</p>`;
}
