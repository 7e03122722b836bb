/** The ids that a listing, a search or the feed covers: one prefix, or several prefixes and ids. */
import { plainId } from '../contexts/index.ts';

/** In stored forms, and of one tenant. No context is in two of them. */
export interface Patterns {
  readonly prefixes: readonly string[];
  readonly ids: readonly string[];
}

export interface IdScope {
  /** Of stored ids, so it names the tenant too; '' for all without a tenant. */
  readonly prefix: string;
  /** Only these contexts, which all have the prefix. */
  readonly patterns?: Patterns | undefined;
}

export function isInScope({ prefix, patterns }: IdScope, id: string): boolean {
  if (patterns === undefined) return id.startsWith(prefix);
  return patterns.ids.includes(id) || patterns.prefixes.some((each) => id.startsWith(each));
}

export function isWholeTenant({ prefix, patterns }: IdScope): boolean {
  return patterns === undefined && plainId(prefix) === '';
}
