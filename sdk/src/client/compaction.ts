/** Compaction by a summary: claim, read the window, summarise its older turns, replace them. */
import { hasCode, type FastpacaError } from './errors.ts';
import type { CallOptions, CompactOptions, CompactWithOptions, ContextInfo } from './types.ts';
import type { MessageInput, Summarise, Window, WindowMessage, WindowOptions } from './types.ts';

const SYSTEM_ROLES = new Set(['system', 'developer']);
/** Share of the claim's time that the summary may take. */
const SUMMARY_SHARE = 0.75;
const RELEASE_MS = 5000;
const FILE_NOTE = '[file not shown]';
/** Shorter strings may be ids or hashes, and cost little. */
const FILE_CHARS_MIN = 1024;

/** The calls of a context that a compaction makes. */
interface Compactable {
  info(options: CallOptions): Promise<ContextInfo>;
  window(options: WindowOptions): Promise<Window>;
  claim(options: CallOptions & { ttl_seconds: number; claim?: string }): Promise<{ claim: string }>;
  compact(replacement: readonly MessageInput[], options: CompactOptions): Promise<unknown>;
}

export async function compactWith(
  context: Compactable,
  summarise: Summarise,
  { signal, shorten, keep_ratio = 0.3, ttl_seconds = 120 }: CompactWithOptions,
): Promise<boolean> {
  if (typeof summarise !== 'function') {
    throw new TypeError('compactWith needs a function that returns the summary of its messages.');
  }
  if (!(keep_ratio >= 0 && keep_ratio < 1)) {
    throw new RangeError(`keep_ratio is ${keep_ratio}. Pass a number from 0 to below 1.`);
  }
  if (!(ttl_seconds >= 1)) throw new RangeError(`ttl_seconds is ${ttl_seconds}. Pass 1 to 3600.`);
  // A read first: most calls find no need, and a claim costs two writes.
  if (!(await context.info({ signal })).needs_compaction) return false;
  const claim = await context.claim({ signal, ttl_seconds }).then(
    (answer) => answer.claim,
    (error: unknown) => (hasCode(error, 'claim_held') ? null : Promise.reject(error)),
  );
  if (claim === null) return false;
  let isCompacted = false;
  try {
    const timeout = AbortSignal.timeout(ttl_seconds * 1000 * SUMMARY_SHARE);
    const window = await context.window({ full: true, turns: true, shorten, signal });
    const { system, older, keep_from_seq } = split(window, keep_ratio);
    // Summarising only the last summary again would gain nothing.
    if (!window.needs_compaction || older.every(({ seq }) => seq === undefined)) return false;
    const stop = signal === undefined ? timeout : AbortSignal.any([signal, timeout]);
    const summary = await summarise(withFiles(older, shorten), stop);
    // A model call that was aborted may return half a text.
    timeout.throwIfAborted();
    const content = `Summary of the conversation so far: ${checkSummary(summary)}`;
    const replacement = [...system, { role: 'user', content }];
    isCompacted = await context.compact(replacement, { keep_from_seq, claim, signal }).then(
      () => true,
      (error: unknown) => wasApplied(context, error, { content, signal }),
    );
    return isCompacted;
  } finally {
    if (!isCompacted) await release(context, claim);
  }
}

/** Keeps the system prompt for the prompt cache, and whole turns from the end: at least one. */
function split({ messages, segments, token_budget, turns }: Window, keepRatio: number) {
  const first = messages.findIndex(({ role }) => !SYSTEM_ROLES.has(role));
  const start = first === -1 ? messages.length : first;
  let end = messages.length;
  let tokens = 0;
  for (let i = end - 1; i >= start; i--) {
    const message = messages[i];
    if (message?.seq === undefined) break;
    tokens += message.token_count;
    if (tokens > token_budget * keepRatio && end < messages.length) break;
    if (turns?.includes(message.seq)) end = i;
  }
  return {
    system: messages
      .slice(0, start)
      .map(({ role, parts, metadata }) => ({ role, parts, metadata })),
    older: messages.slice(start, end),
    keep_from_seq: messages[end]?.seq ?? (segments.at(-1)?.to_seq ?? 0) + 1,
  };
}

/** Programs that do not choose may read the files, or may send them as text without knowing. */
function withFiles(messages: WindowMessage[], shorten: boolean | undefined): WindowMessage[] {
  if (shorten === false) return messages;
  let hasFiles = false;
  const noted = JSON.stringify(messages, (key, value: unknown) => {
    // The model reads base64 in a text part as text.
    if (key === 'text' || !isFile(value)) return value;
    hasFiles = true;
    return FILE_NOTE;
  });
  if (shorten === true) return JSON.parse(noted) as WindowMessage[];
  if (!hasFiles) return messages;
  console.warn(
    'fastpaca: compactWith passes files as base64, which can overflow a text prompt. ' +
      'Pass "shorten: true" for notes in their place, or "shorten: false" to keep them.',
  );
  return messages;
}

/** A data URL, or base64 in either alphabet. */
function isFile(value: unknown): boolean {
  if (typeof value !== 'string' || value.length < FILE_CHARS_MIN) return false;
  return /^data:[^,]*;base64,/.test(value) || !/[^\w+/=-]/.test(value);
}

function checkSummary(summary: unknown): string {
  if (typeof summary === 'string' && summary.trim() !== '') return summary;
  const found = typeof summary === 'string' ? 'an empty text' : typeof summary;
  throw new TypeError(`summarise returned ${found}. Return the text of the summary.`);
}

/** A claim ends with an edit, another compaction, or an attempt whose answer was lost. */
async function wasApplied(
  context: Compactable,
  error: unknown,
  { content, signal }: { readonly content: string; readonly signal: AbortSignal | undefined },
): Promise<boolean> {
  if (!hasCode(error, 'conflict') && !hasCode(error, 'claim_held')) throw error;
  if ((error as FastpacaError).outcome !== 'unknown') return false;
  const { messages } = await context.window({ full: true, attachments: 'links', signal });
  return messages.some(({ seq, parts }) => seq === undefined && parts[0]?.['text'] === content);
}

/** A claim that cannot be returned expires. */
async function release(context: Compactable, claim: string): Promise<void> {
  const signal = AbortSignal.timeout(RELEASE_MS);
  await context.claim({ claim, ttl_seconds: 0, signal }).catch(() => undefined);
}
