/** The store's policies as subjects, on its state machine, and the usual hand-written window. */
import { RoleKind, type ProjectionElement } from '../../src/contexts/index.ts';
import { mergeSettings, parsePut } from '../../src/ingest/index.ts';
import { shownRow } from '../../src/providers/index.ts';
import { renderMessage } from '../../src/queries/render.ts';
import { append, MemoryRows, put } from '../../test/support/contexts-fixture.ts';
import type { Setting, Subject } from './bill.ts';
import { tokensOf, type Entry, type Shown } from './conversation.ts';
import { Recall } from './recall.ts';
import { summarise, SUMMARY_TOKENS } from './summaries.ts';

const TTL_SECONDS = 300;
const MESSAGE_MS = 5000;
const PAUSE_MS = 86_400_000;
const RECALL_TOKENS = 1000;

/** `settingsOf`: the body of PUT, without the budget. */
function store(name: string, settingsOf: (setting: Setting) => object): Subject {
  return {
    name: `Fastpaca, ${name}`,
    async *calls(setting) {
      const { log, calls } = setting.conversation;
      const body = JSON.stringify({ token_budget: setting.budget, ...settingsOf(setting) });
      const rows = new MemoryRows();
      rows.run(put(mergeSettings(null, parsePut(Buffer.from(body), { depthMax: 8 }))), 0);
      const answers = new Set(calls);
      const recall = new Recall(rows);
      let extra = 0;
      for (const [at, { message, visit }] of log.entries()) {
        const stampMs = at * MESSAGE_MS + (setting.isCold ? visit * PAUSE_MS : 0);
        const window = answers.has(at) ? rows.window() : null;
        const recalled = window === null ? null : recall.read();
        // A summary is too late for the read after an append, and in time for the next append.
        extra += await summarise(rows, stampMs);
        if (window !== null) {
          const prompt = window.elements.flatMap((one) =>
            one.seq === recalled?.seq ? [recalled.passages, shown(one, log)] : shown(one, log),
          );
          yield { prompt, extra };
          extra = 0;
        }
        rows.run(append([message]), stampMs);
      }
    },
  };
}

function shown(element: ProjectionElement, log: readonly Entry[]): Shown {
  const { seq, row, kept, shrunk = [], tokens } = element;
  if (element.source === 'replacement') return { key: `summary ${row.version}`, tokens, text: '' };
  const whole = kept === null && shrunk.length === 0 ? log[seq - 1] : undefined;
  return (
    whole ?? {
      key: `${seq} ${kept?.join()} ${tokens}`,
      tokens,
      get text() {
        return renderMessage(seq, shownRow({ row, kept, shrunk }), kept).toString();
      },
    }
  );
}

function cached(strategy: string, config: object = {}): (setting: Setting) => object {
  return ({ prices: { write, read }, kept, budget }) => {
    const cache = { write, read, ttl_seconds: TTL_SECONDS };
    return { policy: { strategy, config: { cache, target_ratio: kept / budget, ...config } } };
  };
}

function recalling(budget: number): object {
  return { recall_tokens: Math.min(RECALL_TOKENS, budget >> 1) };
}

export const STORE_SUBJECTS: readonly Subject[] = [
  { ...store('`cache`', cached('last_n')), seesPauses: true },
  { ...store('`cache` and `mask`', cached('skip_parts', { mask: true })), seesPauses: true },
  store('cuts at the budget', ({ kept, budget }) => {
    const config = { target_ratio: kept / budget };
    return { trigger_ratio: 1, policy: { strategy: 'last_n', config } };
  }),
  store('no settings', () => ({})),
  store('recall', ({ budget }) => ({ policy: { strategy: 'last_n', config: recalling(budget) } })),
  {
    ...store('recall and `cache`', (setting) =>
      cached('last_n', recalling(setting.budget))(setting),
    ),
    seesPauses: true,
  },
  store('`summary`', () => ({ policy: { strategy: 'summary' } })),
  {
    // As in LangChain, the summary comes on top of the guaranteed messages.
    ...store('`summary` and `cache`', (setting) => {
      const kept = Math.min(setting.budget, setting.kept + SUMMARY_TOKENS);
      return cached('summary')({ ...setting, kept });
    }),
    seesPauses: true,
  },
];

export const BY_HAND: readonly Subject[] = [
  {
    name: 'The newest that fit',
    *calls({ conversation: { log, calls }, budget }) {
      const opening = log.findIndex(({ message }) => message.roleKind !== RoleKind.system);
      const system = log.slice(0, opening);
      for (const end of calls) {
        const rest = log.slice(opening, end);
        let left = budget - tokensOf(system);
        const beyond = rest.findLastIndex(({ tokens }) => (left -= tokens) < 0);
        yield { prompt: [...system, ...rest.slice(beyond + 1)] };
      }
    },
  },
  {
    name: 'Only the guaranteed messages',
    calls: ({ conversation, ...limits }) =>
      conversation.calls.map((end) => ({ prompt: conversation.guaranteed(end, limits) })),
  },
];
