/** Detection of imported messages, for the command line and the console. */
import type { ContextInfo } from '../../../sdk/src/client/types.ts';

/** Its model saw a window of another product, so the store's window before it was never sent. */
export function isImported(seq: number, info: Pick<ContextInfo, 'imported_seq'>): boolean {
  return seq <= (info.imported_seq ?? 0);
}
