/**
 * Runs a scenario. All servers and applications start once and stay up. Each point is filled once,
 * then measured in interleaved passes over the subjects.
 */
import type { Options } from '../options.ts';
import { LOAD_COLUMNS } from '../report/columns.ts';
import { progressLine } from '../report/markdown.ts';
import { figure } from '../report/table.ts';
import { inOrderOf, Runner, sampled, settle } from '../runner.ts';
import type { Measurement, Participant, Sampled } from '../runner.ts';
import type { Point } from '../scenarios.ts';
import { partition, rotation, TURNS_EACH } from './plans.ts';
import type { Outcome } from './types.ts';

/** Share of the warm-up whose rate is reported as the cold one. */
const COLD_SHARE = 0.1;
/** Unmeasured load before each run, as a share of the run. It reopens idle connections. */
const LEAD_IN_SHARE = 0.1;
const FILL_WORKERS = 8;
/** Shorter conversations would outgrow their length at once, so each pass gets new ones. */
const LONG_MESSAGES = 100;
/** New conversations suffice for this multiple of the last rate. */
const RATE_MARGIN = 1.5;

type PassOptions = Options & Options['comparisons'][number];

export class Passes {
  readonly #options: PassOptions;
  readonly #conversations = new Map<string, string[]>();
  readonly #last = new Map<Participant, Outcome>();
  /** Differs between runs, because a cluster given by --url keeps its conversations. */
  readonly #prefix = `bench-${Date.now().toString(36)}`;
  #created = 0;

  constructor(options: PassOptions) {
    this.#options = options;
  }

  async run(): Promise<{ measurements: Measurement[]; participants: Participant[] }> {
    const { subjects, points, runs, messageBytes } = this.#options;
    const runner = new Runner(this.#options);
    const clients = Math.max(...points.map((point) => point.clients));
    const size = { workers: Math.max(FILL_WORKERS, clients), messageBytes };
    const participants: Participant[] = [];
    for (const subject of subjects) {
      const started = await runner.start(subject, size);
      if (typeof started === 'string') console.error(started);
      else participants.push(started);
    }
    const measurements: Measurement[] = [];
    for (const point of points) {
      for (const each of participants) await this.#prepare(each, { ...point, clients });
      for (let run = 1; run <= runs; run++) {
        for (const each of inOrderOf(run, participants)) {
          const measurement = { ...(await this.#measure(each, point)), load: point.label, run };
          console.error(progressLine(measurement, LOAD_COLUMNS));
          measurements.push(measurement);
        }
      }
    }
    await runner.stop();
    return { measurements, participants };
  }

  async #fill({ application }: Participant, point: Point, count: number): Promise<string[][]> {
    const newId = (): string => `${this.#prefix}-${this.#created++}`;
    const sets = Array.from({ length: count }, () => Array.from({ length: point.contexts }, newId));
    const plans = partition(sets.flat(), Math.min(FILL_WORKERS, point.contexts));
    await application.send('fill', { plans, length: point.messagesEach });
    return sets;
  }

  /** Plans over the point's lasting conversations, which the first call fills. */
  async #plans(participant: Participant, point: Point): Promise<string[][]> {
    const { name, conversationsOf = name } = participant.subject;
    const key = `${conversationsOf}: ${point.contexts} × ${point.messagesEach} messages`;
    let ids = this.#conversations.get(key);
    if (ids === undefined) {
      const start = performance.now();
      ids = (await this.#fill(participant, point, 1)).flat();
      this.#conversations.set(key, ids);
      console.error(`${key} filled in ${((performance.now() - start) / 1000).toFixed(1)} s`);
    }
    return partition(ids, point.clients);
  }

  async #prepare(participant: Participant, point: Point): Promise<void> {
    if (!this.#last.has(participant)) await this.#warmUp(participant, point);
    await this.#plans(participant, point);
  }

  /** Equally long for every subject, and in conversations that are not measured. */
  async #warmUp(participant: Participant, point: Point): Promise<void> {
    const { application, subject } = participant;
    const plans = partition((await this.#fill(participant, point, 1)).flat(), point.clients);
    for (const share of [COLD_SHARE, 1 - COLD_SHARE]) {
      const seconds = share * this.#options.warmupSeconds;
      const outcome = await application.send('load', { plans, seconds });
      const [error] = outcome.errors;
      if (error !== undefined) throw new Error(`${subject.name} failed in the warm-up: ${error}`);
      const rate = figure(outcome.count / outcome.seconds);
      console.error(`Warm-up of ${subject.name}: ${rate} a second for ${figure(seconds)} s`);
      this.#last.set(participant, outcome);
    }
  }

  async #measure(participant: Participant, point: Point): Promise<Sampled> {
    const { scenario, seconds, settleSeconds } = this.#options;
    const { application } = participant;
    const last = this.#last.get(participant);
    const lasting = await this.#plans(participant, point);
    let plans = lasting;
    if (scenario.name === 'turns' && point.messagesEach < LONG_MESSAGES && last !== undefined) {
      const turns = (last.count / last.seconds) * seconds * RATE_MARGIN;
      const sets = Math.floor(turns / (point.contexts * TURNS_EACH)) + 1;
      plans = rotation(await this.#fill(participant, point, sets), point.clients);
    }
    await settle(settleSeconds);
    // A lead-in lasts at least one operation, which takes some subjects longer than the load.
    const isSlow = (last?.latency?.p50 ?? 0) > seconds * 1000;
    if (!isSlow)
      await application.send('load', { plans: lasting, seconds: seconds * LEAD_IN_SHARE });
    const result = await sampled(participant, () => application.send('load', { plans, seconds }));
    this.#last.set(participant, result);
    return result;
  }
}
