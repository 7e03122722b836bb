/** A store whose summaries are written only when a test says so, by a model of their own. */
import { after } from 'node:test';
import type { RequestPieces } from '../../../src/models/summaries/request-pieces.ts';
import { Summariser } from '../../../src/models/summaries/summariser.ts';
import { Upstream } from '../../../src/models/upstream.ts';
import { startModel } from '../../support/model/index.ts';
import { startApps } from './setup.ts';

export async function startSummaries() {
  const offered = new Map<string, RequestPieces>();
  const apps = await startApps({
    summaries: {
      offer(context, request) {
        if (request === null) offered.delete(context);
        else offered.set(context, summariser.piecesOf(context, request, offered.get(context)));
      },
    },
  });
  const writer = await startModel();
  const upstream = new Upstream({ url: writer.url, key: null, timeoutMs: 60_000 });
  after(() => upstream.close());
  const limit = { isReached: false, freeModels: ['local'] };
  const summariser: Summariser = new Summariser({
    configOf: (context) => apps.node.machine.rowsOf(context).config(context),
    dailyLimit: {
      isReached: async () => limit.isReached,
      isFree: async (name) => limit.freeModels.includes(name),
    },
    store: apps.node.store,
    upstreams: [upstream],
    model: 'gpt-4o',
    metrics: { modelCalled() {} },
    unbilled: { add() {}, async write() {} },
    logger: { warn() {} },
  });
  const step = (id: string, model = '') => summariser.step(id, model, offered.get(id));
  return {
    ...apps,
    writer,
    limit,
    step,
    /** Writes all pieces that are due. */
    async summarise(id: string, model = ''): Promise<void> {
      for (let isDue = id !== ''; isDue;) isDue = (await step(id, model)) !== 'idle';
    },
  };
}
