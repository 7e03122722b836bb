/**
 * Forwards a call that belongs to no conversation. The gateway asks the upstream to report the
 * usage, and records that for the bill. It stores no messages.
 */
import { createParser } from 'eventsource-parser';
import { isFreePath } from '../base/base-urls.ts';
import { asObject, isObject, membersOf, parseOr, type JsonObject } from '../base/json.ts';
import { within } from '../base/pause.ts';
import { narrowResponse } from '../ingest/index.ts';
import { laterUsage } from '../messages/usage-names.ts';
import { CallMeter, recordInLedger, withInputTokens } from '../models/index.ts';
import type { Call } from './call.ts';
import { noteSummary, summaryIn } from './find/compacted.ts';
import { echoesOf } from './relay/echoes.ts';
import { maskedAnswer } from './relay/masked-answer.ts';
import { openai } from './protocols/openai.ts';
import { assertWaiting, type GatewayParts } from './parts.ts';
import { promptTokensOf } from './plan/payer.ts';
import type { Protocol } from './protocols/protocol.ts';
import { quantityOf, withDuration } from './quantities.ts';
import { relayAnswer, relayBytes, relayStream } from './relay/relay.ts';
import { isStream } from './relay/stream-label.ts';

/**
 * The longest time that the end of a response waits for its billing record to be written. The wait
 * is bounded because these calls must be answered even while the store has no quorum.
 */
export const RECORD_WAIT_MS = 1000;
/**
 * The members of a response that the billing record needs. Only these are parsed, because the rest
 * can be megabytes of embeddings.
 */
const RECORDED = [
  'model',
  'service_tier',
  'usage',
  'error',
  'output',
  'tools',
  'tool_usage',
  'duration',
];
const BEGINNING_BYTES = 4096;

export interface Passing {
  readonly path: string;
  /** Null for a path whose calls never have a conversation, such as `/embeddings`. */
  readonly protocol: Protocol | null;
  /** Members of the request to override for the upstream. Undefined removes a member. */
  readonly changes: JsonObject;
  readonly signal: AbortSignal;
  /** The conversation whose history the request has, if the provider may summarise it. */
  readonly source?: string | undefined;
}

export async function passOn(parts: GatewayParts, call: Call, passing: Passing): Promise<void> {
  const { path, protocol, changes, signal, source } = passing;
  const vendor = protocol ?? openai;
  const fields = call.body?.fields ?? {};
  const model = vendor.modelOf(fields);
  const meter = new CallMeter(parts, { prefix: 'passed-', model, isAside: true });
  const stream = protocol && { protocol, accumulator: protocol.accumulator(fields, {}) };
  const usageRequest = protocol?.usageRequestOf(fields) ?? {};
  meter.notePayer(call.tenant, call.appName);
  const mayBeFree = isFreePath(path);
  const quantity = call.body && quantityOf(path, call.body);
  if (meter.hasPayer && !mayBeFree && quantity === null) meter.notePrompt(promptTokensOf(call));
  await assertWaiting(call, signal);
  meter.start();
  const sending = { path, vendor, changes, usageRequest, mayBeRefusedUnnamed: true, signal };
  call.body?.wait();
  const answer = await parts.sender.send(call, sending);
  call.body?.drop();
  const relay = {
    vendor,
    respond: call.respond,
    meter,
    signal,
    echoes: echoesOf(protocol, call.body),
  };
  const { outcome, finish } = await relayAnswer(answer, relay, (given) => {
    if (stream !== null && isStream(given))
      return relayStream(given, { ...relay, ...stream, isVerbatim: true });
    const read = isStream(given) ? lastUsageEvent : recordedMembers;
    return relayBytes(maskedAnswer(given), relay, async (body) =>
      withInputTokens(await read(body)),
    );
  });
  // A GET, such as for the list of models, generates nothing and is not billed.
  if (call.body !== null) {
    if (quantity !== null) meter.noteQuantity(withDuration(quantity, outcome.response));
    const ledger = { tenant: call.tenant, app: call.appName };
    const recording = recordInLedger(parts, { ledger, meter, outcome, mayBeFree });
    const summary = summaryIn(outcome.response);
    const writes = Promise.all([
      recording,
      summary && source !== undefined && noteSummary(parts, source, summary),
    ]);
    parts.later(writes);
    await within(RECORD_WAIT_MS, writes, undefined);
  }
  finish();
}

function lastUsageEvent(body: Buffer): JsonObject {
  let last: JsonObject = {};
  const parser = createParser({
    onEvent: ({ data }) => {
      const event = /"(?:usage|error)"/.test(data) ? parseOr(data, null) : null;
      if (!isObject(event) || !(event['usage'] || event['error'])) return;
      const { usage: earlier } = last;
      last = { ...last, ...event };
      if (isObject(earlier))
        last = { ...last, usage: laterUsage(earlier, asObject(event['usage'])) };
    },
  });
  parser.feed(`${String(body)}\n\n`);
  return last;
}

/**
 * Parses the RECORDED members of a response. Empty for a body that is no JSON object, such as
 * audio.
 */
async function recordedMembers(whole: Buffer): Promise<JsonObject> {
  if (!/^\s*\{/.test(whole.toString('latin1', 0, BEGINNING_BYTES))) return {};
  const body = await narrowResponse(whole, { within: null, replace: () => Buffer.from('null') });
  const spans = membersOf(body, { start: 0, end: body.length });
  return Object.fromEntries(
    RECORDED.map((name) => {
      const span = spans.get(name);
      return [name, span && parseOr(body.toString('utf8', span.start, span.end), null)];
    }),
  );
}
