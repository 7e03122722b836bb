/**
 * How many tokens each model of the upstream takes. In the order in which they are believed:
 *
 *   learnt    a refusal states it, or the model has taken no more than that
 *   listed    the upstream's list of models has it
 *   guessed   the bundled prices have it, or nobody does
 *
 * A learnt size holds for an hour, so a wrong one corrects itself. Contexts keep it with their
 * budget, and so it reaches the other nodes and outlasts a restart.
 */
import { LruCache } from '../../base/lru-cache.ts';
import { within } from '../../base/pause.ts';
import { loadPricePackage } from '../../service/index.ts';
import { listModels, UpstreamError, type ListedModel, type Upstream } from '../../models/index.ts';

const SIZE_DEFAULT = 128_000;
/** No model that holds a conversation takes fewer tokens, and none takes more. */
const SIZE_MIN = 256;
const SIZE_MAX = 100_000_000;
const ESTIMATE_ERROR = 1.5;
const LEARNT_MS = 3_600_000;
const MODELS_MAX = 1000;
/** A slower list serves only later calls. */
const LIST_WAIT_MS = 3000;
/** A short list is that of a server nearby, which may be restarted with another size at any time. */
const LIST_MS = { perModel: 1000, min: 5000, max: 300_000 };

export interface Size {
  readonly tokens: number;
  /** `default`: nothing is known of the model. */
  readonly source: 'learnt' | 'listed' | 'catalogue' | 'default';
  /** In milliseconds since the epoch; 0 unless it is learnt. */
  readonly learntAt: number;
}

export type Learnt = Pick<Size, 'tokens' | 'learntAt'>;

/** The tokens of a request that a model did not take whole, and those that it took instead. */
interface Shortfall {
  readonly sent: number;
  readonly taken: number;
}

interface Model {
  learnt: Learnt | null;
  /** Its size in the list, and when that last changed. */
  listed: number | null;
  changedAt: number;
  /** Its size in the bundled prices; undefined until that was looked up. */
  catalogued?: number | null;
  /** The most tokens of a call that has succeeded. */
  largest: number;
  /** A shortfall that counts only if another one follows. */
  doubted: Shortfall | null;
}

export class ModelSizes {
  readonly #upstream: Pick<Upstream, 'call' | 'url'>;
  readonly #now: () => number;
  readonly #models = new LruCache<Model>(MODELS_MAX, () => 1);
  #list: readonly ListedModel[] = [];
  #listing: Promise<void> | null = null;
  #listDueAt = 0;
  /** Until the upstream has answered once, each call asks for the list and waits for it. */
  #isUp = false;

  constructor(upstream: Pick<Upstream, 'call' | 'url'>, now = Date.now) {
    this.#upstream = upstream;
    this.#now = now;
  }

  /** `kept`: what a context has of this model. Never rejects. */
  async of(name: string, kept: Learnt | null = null): Promise<Size> {
    if (!this.#isUp || this.#listDueAt <= this.#now()) {
      this.#listing ??= within(LIST_WAIT_MS, this.#readList(), undefined);
    }
    if (!this.#isUp) await this.#listing;
    const model = this.#model(name);
    if (kept !== null && kept.learntAt > (model.learnt?.learntAt ?? 0)) model.learnt = kept;
    const learnt = this.#learntOf(model);
    if (learnt !== null) return { ...learnt, source: 'learnt' };
    if (model.listed !== null) return { tokens: model.listed, source: 'listed', learntAt: 0 };
    if (model.catalogued === undefined)
      model.catalogued = await this.#catalogued(name).catch(() => null);
    const source = model.catalogued === null ? 'default' : 'catalogue';
    return { tokens: model.catalogued ?? SIZE_DEFAULT, source, learntAt: 0 };
  }

  /** A call with so many tokens has succeeded; 0 if its usage is unknown. */
  took(name: string, tokens: number): void {
    const model = this.#model(name);
    this.#isUp = true;
    model.largest = Math.max(model.largest, tokens);
    if (model.doubted !== null && tokens >= model.doubted.sent) model.doubted = null;
    const learnt = this.#learntOf(model);
    if (learnt !== null && tokens > learnt.tokens) this.#learn(model, tokens);
  }

  /** Whether a history may exceed a size that the upstream has shown. A token takes at least a byte. */
  mayBeTooLong(name: string, bytes: number): boolean {
    const { learnt, listed } = this.#model(name);
    return bytes >= (learnt?.tokens ?? listed ?? SIZE_MAX);
  }

  /** A refusal has stated the size. */
  stated(name: string, tokens: number): void {
    const model = this.#model(name);
    if (tokens === model.listed && this.#learntOf(model) === null) return;
    this.#learn(model, tokens);
  }

  /**
   * The model has refused `sent` tokens, and then taken fewer. Against other evidence that counts
   * only the second time: a search at the provider, for one, can overflow any request.
   */
  refused(name: string, { taken, sent, answerTokens }: Shortfall & { answerTokens: number }): void {
    const model = this.#model(name);
    // `sent` is a rough estimate, unless the request was fitted to a learnt size.
    const hasTakenMore =
      model.largest >= (this.#learntOf(model) === null ? ESTIMATE_ERROR : 1) * sent;
    const isSaidToTakeMore = (model.listed ?? model.catalogued ?? 0) >= 2 * (sent + answerTokens);
    model.largest = hasTakenMore ? taken : Math.max(model.largest, taken);
    if (model.doubted === null && (hasTakenMore || isSaidToTakeMore)) {
      model.doubted = { taken, sent };
    } else if (model.largest >= Math.max(sent / 2, 2 * SIZE_MIN)) {
      // The server may count the room for the answer too.
      this.#learn(model, model.largest + answerTokens);
    }
  }

  /** The model has read less than it was sent. That is its size if it reads about as much of a larger request, and this returns whether it is. */
  truncated(name: string, { taken, sent }: Shortfall): boolean {
    const model = this.#model(name);
    const before = model.doubted;
    const most = Math.max(taken, before?.taken ?? 0);
    model.doubted = { taken, sent };
    if (before === null || before.sent >= sent || most > 2 * Math.min(taken, before.taken))
      return false;
    this.#learn(model, model.largest < before.sent ? Math.max(model.largest, most) : most);
    return true;
  }

  #learn(model: Model, tokens: number): void {
    if (tokens < SIZE_MIN || tokens > SIZE_MAX) return;
    model.learnt = { tokens, learntAt: this.#now() };
    model.largest = Math.min(model.largest, tokens);
  }

  #learntOf({ learnt, changedAt }: Model): Learnt | null {
    const since = Math.max(changedAt, this.#now() - LEARNT_MS);
    return learnt !== null && learnt.learntAt >= since ? learnt : null;
  }

  #model(name: string): Model {
    // A server with one model takes any name for it.
    const entry =
      this.#list.length === 1 ? this.#list[0] : this.#list.find(({ id }) => id === name);
    const listed = entry?.size ?? null;
    let model = this.#models.get(name);
    if (model === undefined) {
      model = { learnt: null, listed, changedAt: 0, largest: 0, doubted: null };
      this.#models.keep(name, model);
    } else if (model.listed !== listed) {
      model.listed = listed;
      model.changedAt = this.#now() + 1;
    }
    return model;
  }

  async #readList(): Promise<void> {
    let ms = LIST_MS.max;
    try {
      this.#list = await listModels(this.#upstream);
      this.#isUp = true;
      ms = Math.min(ms, Math.max(LIST_MS.min, this.#list.length * LIST_MS.perModel));
    } catch (error) {
      // A server may have no list, or give it only to callers with a key of their own.
      const status = error instanceof UpstreamError ? error.status : 0;
      const hasAnswered = status > 0 && status < 500;
      this.#isUp ||= hasAnswered;
      if (!hasAnswered) ms = LIST_MS.min;
    }
    this.#listDueAt = this.#now() + ms;
    this.#listing = null;
  }

  async #catalogued(name: string): Promise<number | null> {
    const { calcPrice } = await loadPricePackage();
    const known =
      calcPrice({}, name, { providerApiUrl: this.#upstream.url }) ?? calcPrice({}, name);
    return known?.model.context_window ?? null;
  }
}
