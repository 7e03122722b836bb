/**
 * The writes of a model call while a node of the cluster is too old for CALL_FORMAT. They are the
 * API's own calls, one after the other, so a crash between two can leave a call half stored.
 * Records have no result, and neither keys nor copies are remembered.
 */
import { nullOn } from '../../base/errors.ts';
import { NO_BUDGET, type Policy, type Usage } from '../../contexts/index.ts';
import type { PutSettings } from '../../ingest/index.ts';
import type { ContextService } from '../contexts.ts';
import {
  CALL_TTL_SECONDS,
  jsonOf,
  withFreeIds,
  type Beginning,
  type BeginOutcome,
  type CallName,
  type CallStore,
  type ChunkWrite,
  type Ending,
  type TurnWrite,
} from './call-store.ts';

const REMOVAL = { ifVersion: -1, erase: false };

/** Serves one call. */
export class StepwiseCall implements CallStore {
  readonly #store: ContextService;
  #metadataText: Buffer = jsonOf({});

  constructor(store: ContextService) {
    this.#store = store;
  }

  async begin(beginning: Beginning): Promise<BeginOutcome> {
    const { context, call, create, turn, rights, request } = beginning;
    const store = this.#store;
    // Without `write`, the put is refused if another call has just created the context.
    const onlyCreating = rights.filter((right) => right !== 'write');
    if (create !== null)
      await store.put(context, withoutFit(create), onlyCreating).catch(nullOn('forbidden'));
    if (turn !== null) {
      this.#metadataText = jsonOf({ request });
      if (turn.replaces !== null) await store.drafts.remove(context, turn.replaces);
      if ((await this.#open(beginning)) === null) return { kind: 'overtaken' };
      const isWritten = await this.#change(beginning, turn).catch(async (error: unknown) => {
        await store.drafts.remove(context, call);
        throw error;
      });
      if (!isWritten) return store.drafts.remove(context, call).then(() => ({ kind: 'overtaken' }));
    }
    const { version, last_seq: lastSeq } = await store.typed.info(context, 'linearizable');
    return {
      kind: 'begun',
      version,
      lastSeq,
      countedTokens: 0,
      usedTokens: 0,
      isWindowWhole: null,
    };
  }

  async write(name: CallName & Pick<Ending, 'isAside'>, chunks: ChunkWrite): Promise<boolean> {
    if (name.isAside) return false;
    if (chunks.lines.length === 0) return (await this.#open(name))?.stop === true;
    return (await this.#store.drafts.add(name.context, name.call, chunks, name.client)).stop;
  }

  async end(ending: Ending): Promise<{ wasLost: boolean }> {
    const { context, call, client, isAside, report, chunks, messages, takeBack } = ending;
    const store = this.#store;
    for (const write of chunks) await this.write(ending, write).catch(() => false);
    if (takeBack !== null) {
      for (let seq = takeBack.toSeq; seq >= takeBack.fromSeq; seq--) {
        await store
          .removeMessage(context, { seq, id: '' }, REMOVAL)
          .catch(nullOn('message_not_found'));
      }
    }
    if (messages.length > 0) {
      await withFreeIds(messages, (list) =>
        store.drafts.finish(context, call, jsonOf({ messages: list }), {
          idempotencyKey: call,
          client,
        }),
      );
    } else if (!isAside) {
      await store.drafts.remove(context, call);
    }
    const bill = report && withoutResult(report);
    if (bill !== null) await store.usage(context, bill);
    return { wasLost: false };
  }

  #open({ context, call }: CallName) {
    const draft = { draft: call, metadataText: this.#metadataText, ttlSeconds: CALL_TTL_SECONDS };
    return this.#store.drafts.openAlone(context, draft);
  }

  /** False if the log is no longer as planned. */
  async #change({ context, client, rights }: Beginning, turn: TurnWrite): Promise<boolean> {
    const store = this.#store;
    const { ifVersion, settings, edits, rewindTo, messages } = turn;
    if ((await store.typed.info(context, 'linearizable')).version !== ifVersion) return false;
    if (settings !== null) await store.put(context, withoutFit(settings), rights);
    for (const { seq, message } of edits) {
      if (message === null) await store.removeMessage(context, { seq, id: '' }, REMOVAL);
      else await store.replaceMessage(context, { seq, id: '' }, jsonOf({ message }), client);
    }
    if (messages.length === 0 && rewindTo === null) return true;
    const written = withFreeIds(messages, (list) => {
      const body = jsonOf({
        messages: list,
        to_seq: rewindTo ?? undefined,
        if_version: ifVersion + edits.length,
      });
      if (rewindTo === null) return store.append(context, body, null, client);
      return store.rewind(context, body, { idempotencyKey: null, erase: false }, client);
    });
    return (await written.catch(nullOn('conflict'))) !== null;
  }
}

/** Null for a call that cost nothing: older nodes would count it. */
function withoutResult(report: Usage): Usage | null {
  const { details } = report;
  if (details?.billing === undefined) return report;
  const { result, ...billing } = details.billing;
  return result?.isRefused === true ? null : { ...report, details: { ...details, billing } };
}

/**
 * Nodes of an earlier release can read neither a fit nor `pinsFirstMessages`. The fit's budget then
 * counts as one that was set.
 */
function withoutFit({ fit, ...settings }: PutSettings): PutSettings {
  if (settings.policy !== undefined) settings.policy = withoutFirstMessages(settings.policy);
  const follows = fit !== undefined && settings.tokenBudget === NO_BUDGET;
  return follows ? { ...settings, tokenBudget: fit.budget } : settings;
}

function withoutFirstMessages({ pinsFirstMessages: _, ...policy }: Policy): Policy {
  return policy;
}
