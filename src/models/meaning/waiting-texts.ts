/**
 * Reads the texts of messages that wait for their vectors. They come from the store,
 * because Postgres lacks large texts, and may still have erased ones.
 */
import type { WaitingMessage } from '../../../archiver/index.ts';
import { nullOn } from '../../base/errors.ts';
import { rangesOf } from '../../base/seq-ranges.ts';
import type { Apps } from '../../config/apps.ts';
import type { EmbeddedPiece } from '../../ranking/index.ts';
import { decodeLines, NO_CLIENT } from '../../reads/index.ts';
import type { ContextService } from '../../service/index.ts';
import type { Ledger } from '../ledger-record.ts';
import { ledgerOf } from './may-embed.ts';

export interface TextParts {
  readonly store: Pick<ContextService, 'reads' | 'typed' | 'scanner'>;
  readonly apps: Pick<Apps, 'of'>;
}

export interface WaitingText extends WaitingMessage {
  readonly ledger: Ledger;
  readonly pieces: readonly EmbeddedPiece[];
}

const skipGone = nullOn('context_not_found', 'context_purged', 'context_lost');

/** Those of a context's messages that have a text for the model. Throws what reads throw. */
export async function textsOf(
  id: string,
  messages: readonly WaitingMessage[],
  { store, apps }: TextParts,
): Promise<WaitingText[]> {
  const info = await store.typed.info(id, 'linearizable').catch(skipGone);
  const ledger = info && ledgerOf(id, info, apps);
  if (info === null || ledger === null) return [];

  const found: EmbeddedPiece[] = [];
  const ranges = rangesOf(messages.map(({ seq }) => seq).toSorted((a, b) => a - b));
  for (let i = 0; i < ranges.length; i += 2) {
    const toSeq = Math.min(info.last_seq, (ranges[i + 1] ?? 0) - 1);
    for (let fromSeq = ranges[i] ?? 1; fromSeq <= toSeq;) {
      const verb = { verb: 'lines', query: { fromSeq, toSeq, atVersion: null } } as const;
      const read = await store.reads.read(id, verb, { afterVersion: info.version }).catch(skipGone);
      if (read === null) return [];
      const { lines, nextSeq } = decodeLines(read.body);
      const task = { bytes: lines.length, client: NO_CLIENT };
      found.push(...(await store.scanner.ask('piecesToEmbed', { lines }, task)));
      fromSeq = nextSeq;
    }
  }
  const bySeq = Map.groupBy(found, ({ seq }) => seq);
  return messages.flatMap((message) => {
    const pieces = bySeq.get(message.seq);
    // An application's daily limit is compared with its bill, so the tenant pays for old messages.
    const payer = message.isOld ? { tenant: ledger.tenant } : ledger;
    return pieces === undefined ? [] : { ...message, ledger: payer, pieces };
  });
}
