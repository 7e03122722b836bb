/** The node's OpenAPI document: its types, its calls in groups, and examples of bodies. */
import { numberOf } from '../../src/base/amounts.ts';
import type { CallNeeds } from '../../src/base/rights.ts';

export interface Schema {
  readonly $ref?: string;
  /** Name of a shared schema. */
  readonly title?: string;
  readonly type?: string | readonly string[];
  readonly description?: string;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly items?: Schema;
  readonly allOf?: readonly Schema[];
  readonly oneOf?: readonly Schema[];
  readonly anyOf?: readonly Schema[];
  readonly if?: Schema;
  readonly else?: { readonly not?: Schema };
  readonly enum?: readonly unknown[];
  readonly const?: unknown;
  readonly default?: unknown;
  readonly examples?: readonly unknown[];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly maxLength?: number;
  readonly maxItems?: number;
}

export interface Parameter {
  readonly in: 'path' | 'query' | 'header';
  readonly name: string;
  readonly required?: boolean;
  readonly description?: string;
  readonly schema: Schema;
}

type Content = Readonly<Record<string, { readonly schema?: Schema }>>;

interface Operation {
  readonly operationId: string;
  /** Absent outside /v1. */
  readonly 'x-needs'?: CallNeeds;
  readonly summary: string;
  readonly description?: string;
  readonly parameters?: readonly Parameter[];
  readonly requestBody?: { readonly content: Content };
  readonly responses: Readonly<Record<string, { readonly description: string; readonly content?: Content }>>;
}

export interface OpenApi {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
}

/** One call of the API. */
export interface ApiCall extends Operation {
  readonly method: string;
  readonly path: string;
}

/** The first pattern that fits a path names its group. */
const GROUPS: readonly (readonly [string, RegExp])[] = [
  ['Costs', /\/(costs|usage)$/],
  ['Windows', /\{id\}\/(context|compact|compactions|summary)\b/],
  ['Access', /^\/v1\/(access|tokens|tenants)/],
  ['Drafts', /\/drafts/],
  ['Messages', /^\/v1\/contexts\/\{id\}\/(messages|tail|stream|rewind|attachments|find)|search|recall|mcp/],
  ['Gateway', /\/(chat|responses|models|embeddings)\b/],
  ['Contexts', /^\/v1\/contexts/],
  ['OpenAI conversations', /^\/v1\/conversations/],
  ['Cluster', /^\/v1\/cluster/],
  ['Node', /^\//],
];
const ORDER = ['Contexts', 'Messages', 'Windows', 'Drafts', 'Costs', 'Gateway', 'OpenAI conversations', 'Access', 'Cluster', 'Node'];

export function groupsOf({ paths }: OpenApi): (readonly [name: string, calls: readonly ApiCall[]])[] {
  const calls = Object.entries(paths).flatMap(([path, methods]) => Object.entries(methods).map(([method, operation]): ApiCall => ({ ...operation, method: method.toUpperCase(), path })));
  return ORDER.map((name) => [name, calls.filter(({ path }) => GROUPS.find(([, pattern]) => pattern.test(path))?.[0] === name)]);
}

export function resolve(api: OpenApi, schema: Schema): Schema {
  // The document widens some schemas for generators, and keeps the exact one as a condition that must hold.
  if (schema.if !== undefined && schema.else?.not !== undefined) return { ...schema.if, ...(schema.description === undefined ? {} : { description: schema.description }) };
  if (schema.allOf !== undefined) return schema.allOf.map((one) => resolve(api, one)).reduce((all, one) => ({ ...all, properties: { ...all.properties, ...one.properties } }));
  const name = schema.$ref?.split('/').at(-1);
  return name === undefined ? schema : { title: name, ...resolve(api, api.components.schemas[name] ?? {}), ...(schema.description === undefined ? {} : { description: schema.description }) };
}

/** A body with the fields that are required. */
export function exampleOf(api: OpenApi, given: Schema): unknown {
  const schema = resolve(api, given);
  const first = schema.examples?.[0] ?? schema.default ?? schema.const ?? schema.enum?.[0];
  if (first !== undefined) return first;
  const variant = schema.oneOf?.[0] ?? schema.anyOf?.[0];
  if (variant !== undefined) return exampleOf(api, variant);
  const [type] = [schema.type].flat();
  if (type === 'object') return Object.fromEntries((schema.required ?? []).map((name) => [name, exampleOf(api, schema.properties?.[name] ?? {})]));
  if (type === 'array') return [exampleOf(api, schema.items ?? {})];
  return type === 'integer' || type === 'number' ? (schema.minimum ?? 0) : type === 'boolean' ? true : 'text';
}

/** The type in a few words. */
export function typeOf(api: OpenApi, given: Schema): string {
  const schema = resolve(api, given);
  const values = schema.const !== undefined ? [schema.const] : schema.enum;
  if (values !== undefined) return values.map(String).join(' | ');
  const variants = schema.oneOf ?? schema.anyOf;
  if (variants !== undefined) return [...new Set(variants.map((variant) => typeOf(api, variant)))].join(' | ');
  const types = [schema.type ?? 'any'].flat();
  return types.map((type) => (type === 'array' ? `array of ${schema.items === undefined ? 'any' : typeOf(api, schema.items)}` : type)).join(' | ');
}

/** The type with its bounds. */
export function describe(api: OpenApi, schema: Schema): string {
  return [typeOf(api, schema), boundsOf(resolve(api, schema))].filter(Boolean).join(', ');
}

function boundsOf({ minimum, maximum, maxLength, maxItems }: Schema): string {
  if (minimum !== undefined && maximum !== undefined) return `${numberOf(minimum)} to ${numberOf(maximum)}`;
  if (maximum !== undefined) return `at most ${numberOf(maximum)}`;
  if (minimum !== undefined && minimum > 0) return `at least ${numberOf(minimum)}`;
  if (maxLength !== undefined) return `at most ${numberOf(maxLength)} characters`;
  return maxItems === undefined ? '' : `at most ${numberOf(maxItems)}`;
}
