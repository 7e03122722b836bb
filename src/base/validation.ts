/**
 * Validation of client values against JSON Schema. The same schemas type the values and make the OpenAPI document.
 * Supports the keywords of `Schema`; `pattern` and `oneOf` are left to the code that decodes the value.
 */
import { ApiError } from './errors.ts';
import { isObject, type JsonObject } from './json.ts';

type Type = 'integer' | 'number' | 'string' | 'boolean' | 'array' | 'object';

export interface Schema {
  readonly type?: Type | readonly [Type, 'null'];
  readonly enum?: readonly (string | null)[];
  readonly minimum?: number;
  readonly exclusiveMinimum?: number;
  readonly maximum?: number;
  readonly minLength?: number;
  /** In bytes of UTF-8, which is stricter than JSON Schema. */
  readonly maxLength?: number;
  readonly minItems?: number;
  readonly maxItems?: number;
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly default?: unknown;
  readonly examples?: readonly unknown[];
  readonly description?: string;
}

/** Type of the values that a schema accepts. */
export type ValueOf<S> = S extends { enum: readonly (infer V)[] } ? V
  : S extends { type: readonly [infer T, 'null'] } ? ValueOf<{ type: T }> | null
  : S extends { type: 'integer' | 'number' } ? number
  : S extends { type: 'string' } ? string
  : S extends { type: 'boolean' } ? boolean
  : S extends { type: 'array'; items: infer I } ? readonly ValueOf<I>[]
  : S extends { properties: infer P; required: readonly (infer R)[] } ? { readonly [K in keyof P as K extends R ? K : never]: ValueOf<P[K]> } & { readonly [K in keyof P as K extends R ? never : K]?: ValueOf<P[K]> }
  : JsonObject;

/** Schema of an object with these fields and no others. */
export function closed<const P, const R extends readonly (keyof P)[] = readonly (keyof P)[]>(properties: P, required?: R): { readonly type: 'object'; readonly additionalProperties: false; readonly properties: P; readonly required: R } {
  return { type: 'object', additionalProperties: false, properties, required: required ?? (Object.keys(Object(properties)) as unknown as R) };
}

/** Throws ApiError invalid_request, with the path of the first value that the schema refuses. */
export function validate(schema: Schema, value: unknown, path: string): void {
  if (!matches(schema, value)) throw invalid(path, `${path === '' ? 'The body' : shorten(path)} ${value === undefined ? 'is missing: it must' : 'must'} be ${expected(schema)}.`);
  if (Array.isArray(value) && schema.items !== undefined) for (const [i, item] of value.entries()) validate(schema.items, item, `${path}[${i}]`);
  if (schema.properties === undefined || !isObject(value)) return;
  const known = Object.keys(schema.properties);
  const at = (name: string): string => (path === '' ? name : `${path}.${name}`);
  for (const name of Object.keys(value)) {
    if (!known.includes(name)) throw invalid(at(name), `${shorten(at(name))} is not a known field. Known here: ${known.join(', ')}.`);
  }
  for (const [name, property] of Object.entries(schema.properties)) {
    if (value[name] !== undefined || schema.required?.includes(name) === true) validate(property, value[name], at(name));
  }
}

/** Does not check items and properties. */
export function matches(schema: Schema, value: unknown): boolean {
  const [type, nullable] = typeof schema.type === 'object' ? schema.type : [schema.type];
  if (value === null) return nullable === 'null' || 'oneOf' in schema;
  switch (type) {
    case 'integer':
    case 'number':
      return typeof value === 'number' && (type === 'number' || Number.isInteger(value))
        && value >= (schema.minimum ?? -Infinity) && value > (schema.exclusiveMinimum ?? -Infinity) && value <= (schema.maximum ?? Number.MAX_SAFE_INTEGER);
    case 'string':
      return typeof value === 'string' && (schema.enum?.includes(value) ?? true)
        && value.isWellFormed() && value.length >= (schema.minLength ?? 0) && Buffer.byteLength(value) <= (schema.maxLength ?? Infinity);
    case 'boolean':
      return typeof value === 'boolean';
    case 'array':
      return Array.isArray(value) && value.length >= (schema.minItems ?? 0) && value.length <= (schema.maxItems ?? Infinity);
    case 'object':
      return isObject(value);
    default:
      return true;
  }
}

/** The accepted values, to follow "must be" in a message. */
export function expected(schema: Schema): string {
  const { minimum = 0, maximum } = schema;
  const [type, nullable] = typeof schema.type === 'object' ? schema.type : [schema.type];
  const orNull = nullable === undefined ? '' : ' or null';
  if (schema.enum !== undefined) return schema.enum.length <= 2 ? schema.enum.join(' or ') : `one of ${schema.enum.map(String).join(', ')}`;
  switch (type) {
    case 'integer':
      return `an integer ${maximum === undefined ? `of at least ${minimum}` : `from ${minimum} to ${maximum}`}${orNull}`;
    case 'number':
      return `a number above ${schema.exclusiveMinimum} and at most ${maximum}${orNull}`;
    case 'string':
      return `a ${schema.minLength === undefined ? '' : 'non-empty '}string${schema.maxLength === undefined ? '' : ` of at most ${schema.maxLength} bytes`}${orNull}`;
    case 'boolean':
      return 'true or false';
    case 'array':
      return `a list of ${schema.minItems ?? 0} to ${schema.maxItems} elements`;
    default:
      return `a JSON object${schema.examples === undefined ? '' : ` such as ${JSON.stringify(schema.examples[0])}`}`;
  }
}

/** Client text, short enough to repeat in a message. */
export function shorten(text: string): string {
  return text.length <= 80 ? text : `${text.slice(0, 80)}…`;
}

export function invalid(path: string, message: string): ApiError {
  return new ApiError('invalid_request', message, path === '' ? {} : { path: shorten(path) });
}
