/** Builds the parts of recall by meaning. */
import type { EmbeddingSettings } from '../../config/upstream-settings.ts';
import { openUpstream } from '../echo/echo-upstream.ts';
import { CALL_MS_MAX, Embedder, type EmbedderOptions } from './embedder.ts';
import { Questions } from './questions.ts';
import { RecallHealth } from './recall-health.ts';
import { TurnWindows, type TurnWindowsOptions } from './turn-windows.ts';
import { VectorJob, type VectorJobOptions } from './vector-job.ts';

export interface RecallByMeaning {
  readonly questions: Questions;
  readonly windows: TurnWindows;
  readonly vectorJob: VectorJob;
  /** Ends the calls that are under way. */
  close(): Promise<void>;
}

type Parts = Omit<
  EmbedderOptions & TurnWindowsOptions & VectorJobOptions,
  'upstream' | 'model' | 'prefixes' | 'embedder' | 'questions'
>;

export async function loadMeaning({ model, prefixes, ...server }: EmbeddingSettings) {
  const upstream = await openUpstream({ ...server, timeoutMs: CALL_MS_MAX });
  return (parts: Parts): RecallByMeaning => {
    const embedder = new Embedder({ ...parts, upstream, model, prefixes });
    const health = new RecallHealth(parts.logger);
    const questions = new Questions({ ...parts, embedder, health });
    const vectorJob = new VectorJob({ ...parts, embedder });
    vectorJob.job.addParts(health.job);
    return {
      questions,
      windows: new TurnWindows({ ...parts, questions }),
      vectorJob,
      close: () => upstream.close(),
    };
  };
}
