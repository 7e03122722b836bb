/** JSON assertions for the checkers. Error messages are formatted only on failure. */
export type Json = null | boolean | number | string | readonly Json[] | Fields;
export type Fields = { readonly [name: string]: Json };
export type Value = Json | undefined;

/** A rendering as the client reads it. For the Responses API: `instructions` and `input`. */
export interface Request {
  readonly system: Value;
  readonly messages: readonly Fields[];
}

export const BASE64 = /^[A-Za-z0-9+/]+=*$/;

export function refuse(rule: string, value?: Value): never {
  const found = value === undefined ? '' : `; found ${JSON.stringify(value).slice(0, 300)}`;
  throw new Error(`broken rule: ${rule}${found}`);
}

export function check(condition: boolean, rule: string, value?: Value): asserts condition {
  if (!condition) refuse(rule, value);
}

export function isSet(value: Value): value is NonNullable<Json> {
  return value !== undefined && value !== null;
}

export function isList(value: Value): value is readonly Json[] {
  return Array.isArray(value);
}

export function isFields(value: Value): value is Fields {
  return typeof value === 'object' && value !== null && !isList(value);
}

export function fields(value: Value, what: string): Fields {
  return isFields(value) ? value : refuse(`${what} is an object`, value);
}

/** A list of objects, possibly empty. */
export function objects(value: Value, what: string): readonly Fields[] {
  if (isList(value) && value.every(isFields)) return value;
  return refuse(`${what} is a list of objects`, value);
}

/** A list of at least one object. */
export function list(value: Value, what: string): readonly Fields[] {
  const members = objects(value, what);
  return members.length > 0 ? members : refuse(`${what} is not empty`);
}

export function string(value: Value, what: string): string {
  return typeof value === 'string' ? value : refuse(`${what} is a string`, value);
}

/** Not empty to JavaScript's trim nor to Python's strip. */
export function nonBlank(value: Value, what: string): string {
  const text = string(value, what);
  // oxlint-disable-next-line no-control-regex -- white space in Python
  return /[^\s\x1c-\x1f\x85]/.test(text) ? text : refuse(`${what} is not blank`, text);
}

export function matching(value: Value, pattern: RegExp, what: string): string {
  const text = string(value, what);
  return pattern.test(text) ? text : refuse(`${what} matches ${pattern}`, text);
}

export function addUnique(seen: Set<string>, id: string): string {
  check(!seen.has(id), 'ids are unique', id);
  seen.add(id);
  return id;
}

interface Shape {
  readonly required: readonly string[];
  readonly nullable: ReadonlyMap<string, boolean>;
}

/** Compiles a field list: `a` is required, `b?` is optional, `c??` is optional or null. */
export function shape(spec: string): Shape {
  const names = spec.split(' ').filter((name) => name !== '');
  return {
    required: names.filter((name) => !name.endsWith('?')),
    nullable: new Map(names.map((name) => [name.replaceAll('?', ''), name.endsWith('??')])),
  };
}

export function assertShape(value: Fields, { required, nullable }: Shape): void {
  for (const name in value) {
    const mayBeNull = nullable.get(name);
    if (mayBeNull === undefined) refuse(`no unknown field ${name}`, value);
    if (!mayBeNull && value[name] === null) refuse(`${name} is not null`, value);
  }
  for (const name of required) if (value[name] === undefined) refuse(`${name} is required`, value);
}

/** Compiles a tagged union into an assertion that returns the tag. */
export function union(what: string, specs: Record<string, string>, tag = 'type') {
  const shapes = new Map<string, Shape>();
  for (const [name, spec] of Object.entries(specs)) shapes.set(name, shape(`${tag} ${spec}`));
  return (value: Fields): string => {
    const name = string(value[tag], tag);
    assertShape(value, shapes.get(name) ?? refuse(`${what} has a known ${tag}`, name));
    return name;
  };
}

export function assertWellFormed(value: Value): void {
  if (typeof value === 'string') check(value.isWellFormed(), 'no half surrogate pair', value);
  else if (isList(value)) value.forEach(assertWellFormed);
  else if (isFields(value)) {
    for (const name in value) {
      assertWellFormed(name);
      assertWellFormed(value[name]);
    }
  }
}
