/** The same tokens cost the same in every spelling: reported, streamed or imported. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { OPENTELEMETRY } from '../../../cli/src/formats/spans.ts';
import { usageIn } from '../../../cli/src/formats/usage.ts';
import { callsOf } from '../../../cli/src/import/usage.ts';
import { isObject, type JsonObject } from '../../../src/base/json.ts';
import { chatCompletions } from '../../../src/gateway/protocols/chat-completions.ts';
import { messages } from '../../../src/gateway/protocols/messages.ts';
import { responses } from '../../../src/gateway/protocols/responses.ts';
import { Prices, readReport, usageOfResponse } from '../../../src/prices/index.ts';
import { ROUNDS } from '../../support/seed.ts';
import { ATTRIBUTES, countsOf, SPELLINGS, type Spelling, type Tokens } from './spellings.ts';

const MODEL = 'claude-haiku-4-5';
const prices = await Prices.load(new Map());
const PROVIDERS = [null, 'openai', 'anthropic', 'google', 'aws', 'openrouter', 'x-ai', 'deepseek'];

const SOME = fc.oneof(fc.integer({ min: 1, max: 50 }), fc.integer({ min: 1, max: 60_000 }));
const ANY = fc.oneof(fc.constant(0), SOME, SOME);
const TOKENS = fc
  .record({ fresh: SOME, read: ANY, written: ANY, answer: SOME, thinking: ANY })
  // No sum can tell thinking from a cache of the same size.
  .filter((t) => t.thinking === 0 || ![t.read, t.written, t.read + t.written].includes(t.thinking));

/** At the model's rates, in billionths of a dollar. */
function nanosOf({ fresh, read, written, answer, thinking }: Tokens): number {
  return 1000 * fresh + 100 * read + 1250 * written + 5000 * (answer + thinking);
}

/** The provider chooses the shapes that are read. The price is always the model's own. */
async function priceOf(usage: unknown, provider: string | null = null): Promise<number | null> {
  assert.ok(isObject(usage));
  const { details, ...counts } = await readReport({ id: 'a', provider, usage });
  assert.ok(details?.billing);
  const report = {
    ...counts,
    details: { ...details, billing: { ...details.billing, provider: '' } },
  };
  return prices.nanosOf(MODEL, { usage: report, stampMs: Date.UTC(2026, 11), ttlSeconds: 0 });
}

async function assertOnePrice(
  spellings: readonly Spelling[],
  waysOf: (usage: JsonObject, spelling: Spelling) => Record<string, unknown>,
): Promise<void> {
  const property = fc.asyncProperty(
    TOKENS,
    fc.constantFrom(...PROVIDERS),
    async (all, provider) => {
      for (const spelling of spellings) {
        const tokens = spelling.lacksWrites ? { ...all, written: 0 } : all;
        for (const [way, usage] of Object.entries(waysOf(spelling.of(countsOf(tokens)), spelling)))
          assert.equal(await priceOf(usage, provider), nanosOf(tokens), `${spelling.name}, ${way}`);
      }
    },
  );
  await fc.assert(property, { numRuns: 20 * ROUNDS });
}

/** Sets the counts whose names match to 0. */
function zeroed(usage: JsonObject, names: RegExp): JsonObject {
  const zero = (name: string, value: unknown) =>
    typeof value === 'number' && names.test(name) ? 0 : value;
  return JSON.parse(JSON.stringify(usage, zero));
}

const OUTPUT = /^(?:completion|output|reasoning|total)_tokens$/;
const INPUT = /cache|^(?:prompt|input)_tokens$/;

/** The usage at the start and at the end of a stream, as servers divide it. */
function divided(usage: JsonObject): Record<string, [first: unknown, last: unknown]> {
  const [nothing, early] = [zeroed(usage, /./), zeroed(usage, OUTPUT)];
  return {
    'only at the end': [null, usage],
    'zeros first': [nothing, usage],
    'running counts': [early, usage],
    'zeros for the input at the end': [early, zeroed(usage, INPUT)],
    'zeros last': [usage, nothing],
    'nothing last': [usage, null],
  };
}

const STREAMS = {
  chat: (first: unknown, last: unknown) => ({
    protocol: chatCompletions,
    events: [
      { choices: [{ index: 0, delta: { content: 'A' }, finish_reason: 'stop' }], usage: first },
      { choices: [], usage: last },
    ],
  }),
  responses: (first: unknown, last: unknown) => ({
    protocol: responses,
    events: [
      { type: 'response.in_progress', response: { usage: first } },
      { type: 'response.completed', response: { usage: last } },
    ],
  }),
  messages: (first: unknown, last: unknown) => ({
    protocol: messages,
    events: [
      { type: 'message_start', message: { usage: first } },
      { type: 'message_delta', delta: { stop_reason: 'end_turn' }, usage: last },
    ],
  }),
};

test('a report has one price in every spelling', async () => {
  await assertOnePrice(SPELLINGS, (usage) => ({
    whole: usage,
    raw: { inputTokens: 1, raw: usage },
  }));
});

test('a stream has that price, however its events divide the counts', async () => {
  await assertOnePrice(SPELLINGS, (usage, { api }) => {
    if (api === undefined) return {};
    const ways = Object.entries(divided(usage)).map(([way, [first, last]]) => {
      const { protocol, events } = STREAMS[api](first, last);
      const accumulator = protocol.accumulator({}, {});
      for (const event of events) accumulator.add(event);
      return [way, usageOfResponse(accumulator.response(true))];
    });
    return Object.fromEntries(ways);
  });
});

test("an import has that price, in a provider's object and among a tracing tool's metrics", async () => {
  await assertOnePrice(SPELLINGS, (usage, { name }) => ({
    usage: usageIn({ usage })?.usage,
    // Among mixed names, Claude's are taken for counts beside the input unless all of it is included.
    ...(!name.includes('leaves writes out') && { metrics: usageIn({ metrics: usage })?.usage }),
  }));
});

test('an imported span has that price', async () => {
  const said = (role: string) =>
    JSON.stringify([{ role, parts: [{ type: 'text', content: 'A' }] }]);
  const words = {
    'gen_ai.input.messages': said('user'),
    'gen_ai.output.messages': said('assistant'),
  };
  await assertOnePrice(ATTRIBUTES, (counts) => {
    const span = { spanId: 'a', attributes: { ...words, ...counts } };
    let found: unknown;
    JSON.stringify(
      OPENTELEMETRY.read(span, { options: {}, isCsv: false, note() {} }),
      (name, value) => {
        if (name === 'usage' && value?.usage) found = value.usage;
        return value;
      },
    );
    return { span: found };
  });
});

test('a later record of an imported call does not replace a count by zero', async () => {
  const slots = [
    { input_tokens: 10, cache_read_input_tokens: 9000, output_tokens: 1 },
    { input_tokens: 10, cache_read_input_tokens: 0, output_tokens: 50 },
  ].map((usage) => ({ role: 'assistant', usage: usageIn({ id: 'msg_1', usage }) }));
  const [call, ...others] = [...callsOf(slots as never).values()].flat();
  assert.deepEqual(others, []);
  assert.equal(await priceOf(call?.usage), 10 * 1000 + 9000 * 100 + 50 * 5000);
});

test('without a total, a cache that the input cannot hold stands beside it', async () => {
  const rows = [
    [{ prompt_tokens: 500, cached_tokens: 20_000, cache_write_tokens: 100 }, 20_600],
    [{ prompt_tokens: 0, cached_tokens: 20_000 }, 20_000],
    [{ prompt_tokens: 20_010, cached_tokens: 20_000, cache_write_tokens: 100 }, 20_110],
    [{ prompt_tokens: 20_100, cached_tokens: 20_000, cache_write_tokens: 100 }, 20_100],
  ] as const;
  for (const [counts, input] of rows) {
    const report = await readReport({ usage: { ...counts, completion_tokens: 300 } });
    assert.deepEqual([report.inputTokens, report.outputTokens], [input, 300]);
  }
});

test('Interactions: audio and tools count as in generateContent, and grounding has no price', async () => {
  const call = { id: 'a', version: 1, provider: 'google', model: 'gemini-2.5-flash' };
  const usage = {
    total_input_tokens: 1000,
    input_tokens_by_modality: [{ modality: 'audio', tokens: 600 }],
    total_tool_use_tokens: 70,
    total_output_tokens: 20,
  };
  const same = {
    promptTokenCount: 1000,
    promptTokensDetails: [{ modality: 'AUDIO', tokenCount: 600 }],
    toolUsePromptTokenCount: 70,
    candidatesTokenCount: 20,
  };
  assert.deepEqual(
    await readReport({ ...call, usage }),
    await readReport({ ...call, usage: same }),
  );
  const grounding_tool_count = [{ type: 'google_search', count: 2 }];
  const grounded = await readReport({ ...call, usage: { ...usage, grounding_tool_count } });
  assert.equal(prices.usdOf(call.model, { usage: grounded, stampMs: 0, ttlSeconds: 0 }), null);
  const hops = { total_input_tokens: 1000, initial_input_tokens: 400 };
  assert.equal((await readReport({ ...call, usage: hops })).details?.calibrate, false);
});

test("Cohere's cached tokens are not added to the units that it bills", async () => {
  const usage = { billed_units: { input_tokens: 2400, output_tokens: 2 }, cached_tokens: 2900 };
  for (const given of [usage, usageIn({ usage })?.usage ?? null]) {
    const report = await readReport({ id: 'a', provider: 'cohere', usage: given });
    assert.deepEqual([report.inputTokens, report.cachedTokens, report.outputTokens], [2400, 0, 2]);
  }
});
