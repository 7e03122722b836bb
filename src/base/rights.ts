/** Rights and patterns of contexts, as the server, the command line and the console read them. */

/** `write` includes `append`. No other right includes one. */
export const RIGHTS = ['read', 'append', 'write', 'admin', 'generate'] as const;
export type Right = (typeof RIGHTS)[number];

export const TOKEN_RIGHTS = ['read', 'append', 'write', 'generate'] as const;

export const PATTERNS_MAX = 100;
export const STAR_RULE = 'may have * only at its end, as in user-17/*';

/** A call's rights, which the OpenAPI document has as `x-needs`. */
export interface CallNeeds {
  readonly rights: readonly Right[];
  /** Its subject. For a `prefix` of ids, a whole `tenant` or a `key`, the handler checks the caller. */
  readonly on: 'context' | 'cluster' | 'prefix' | 'tenant' | 'key' | 'caller';
}

interface Covering {
  /** Ids, and prefixes that end in `*`. */
  readonly contexts: readonly string[];
}

export function hasRight({ rights }: Pick<CallNeeds, 'rights'>, right: Right): boolean {
  return rights.includes(right) || (right === 'append' && rights.includes('write'));
}

/** Such a `*` would be taken for a letter of an id. */
export function hasInnerStar(pattern: string): boolean {
  return pattern.slice(0, -1).includes('*');
}

export function coversContext({ contexts }: Covering, id: string): boolean {
  return contexts.some((own) => (own.endsWith('*') ? id.startsWith(own.slice(0, -1)) : own === id));
}

/** Whether the holder has every context of an id, or of a prefix that ends in `*`. */
export function coversPattern(holder: Covering, pattern: string): boolean {
  if (!pattern.endsWith('*')) return coversContext(holder, pattern);
  const prefix = pattern.slice(0, -1);
  return holder.contexts.some((own) => own.endsWith('*') && prefix.startsWith(own.slice(0, -1)));
}

/** The holder's contexts that begin with `asked`, each once. */
export function scopeWithin(holder: Covering, asked: string): Record<'prefixes' | 'ids', string[]> {
  if (coversPattern(holder, `${asked}*`)) return { prefixes: [asked], ids: [] };
  const all = [...new Set(holder.contexts)];
  const outermost = all.filter(
    (own) => !coversPattern({ contexts: all.filter((other) => other !== own) }, own),
  );
  const prefixes = outermost.filter((own) => own.endsWith('*')).map((own) => own.slice(0, -1));
  return {
    prefixes: prefixes.filter((prefix) => prefix.startsWith(asked)),
    ids: outermost.filter((own) => !own.endsWith('*') && own.startsWith(asked)),
  };
}
