/** Embeds a question, and finds the pieces near it. Any failure only makes the recall go by words. */
import type { ArchiveVectors, NearVector, VectorScope } from '../../../archiver/index.ts';
import { within } from '../../base/pause.ts';
import type { Apps } from '../../config/apps.ts';
import { withoutMeaning, type Meaning } from '../../queries/index.ts';
import { hasTerms } from '../../ranking/index.ts';
import type { AskedScope } from '../../search/index.ts';
import type { Ledger } from '../ledger-record.ts';
import type { Embedder } from './embedder.ts';
import { ledgerOf } from './may-embed.ts';
import type { RecallHealth, RecallStep } from './recall-health.ts';

/** For the model and Postgres together. */
export const QUESTION_MS = 1000;

interface Options {
  readonly embedder: Pick<Embedder, 'model' | 'embed'>;
  readonly vectors: Pick<ArchiveVectors, 'isPrepared' | 'nearest'>;
  readonly apps: Pick<Apps, 'of'>;
  readonly health: RecallHealth;
}

export class Questions {
  readonly #options: Options;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Never rejects. */
  async meaningOf(question: string, scope: AskedScope): Promise<Meaning<NearVector>> {
    const { vectors, apps } = this.#options;
    const ledgers = scope.askers.map((asker) => ledgerOf(asker.id, asker, apps));
    const [first] = ledgers;
    if (!hasTerms(question)) return withoutMeaning('noQuestion');
    if (ledgers.includes(null)) return withoutMeaning('ownUpstream');
    if (!first || scope.contexts.length === 0) return withoutMeaning('noVectors');
    if (!vectors.isPrepared) return withoutMeaning('archive');
    const isOfOneApp = ledgers.every((ledger) => ledger?.app === first.app);
    return this.#compare(question, scope, isOfOneApp ? first : { tenant: first.tenant });
  }

  async #compare(question: string, scope: VectorScope, ledger: Ledger) {
    const { embedder, vectors, health } = this.#options;
    const deadline = performance.now() + QUESTION_MS;
    const signal = AbortSignal.timeout(QUESTION_MS);
    const inTime = async <T>(step: RecallStep, work: Promise<T>): Promise<T | null> => {
      try {
        const result = await within(deadline - performance.now(), work, null);
        if (result === null) health.timedOut(step);
        return result;
      } catch (error) {
        if (signal.aborted) health.timedOut(step);
        else health.failed(step, error);
        return null;
      }
    };

    const [vector] = (await inTime('model', embedder.embed([question], { ledger, signal }))) ?? [];
    if (!vector) return withoutMeaning('model');
    const query = { ...scope, model: embedder.model, vector };
    const near = await inTime('archive', vectors.nearest(query, signal));
    if (near === null) return withoutMeaning('archive');
    health.succeeded();
    if (near.length === 0) return withoutMeaning('noVectors');
    return { near, fields: { meaning: true } } as const;
  }
}
