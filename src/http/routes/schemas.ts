/** Schemas that several calls share: parameters, pages, error lists, and the named schemas of the OpenAPI document. */
import { EXPOSURES } from '../../config/exposure.ts';
import { CONTENT_MEMBERS } from '../../messages/native-parts.ts';
import { TOOL_MEMBERS } from '../../messages/native-parts.ts';
import { ID_BYTES_MAX, PART_TYPE_BYTES_MAX, PARTS_MAX, ROLE_BYTES_MAX, TOKEN_COUNT_MAX } from '../../messages/message-limits.ts';
import { type API_FIELDS, CHAT_MESSAGE_FIELDS, POLICIES, PUT_BODY, SET_BY } from '../../ingest/index.ts';
import { closed } from '../../base/validation.ts';
import type { Consistency, Freshness } from '../../queries/index.ts';
import { OMISSIONS } from '../../providers/index.ts';
import { CONTEXT_ID_BYTES_MAX } from '../../base/context-id.ts';
import { JOB_NAMES, JOB_STATES } from '../../base/jobs/job.ts';
import { DAILY_LIMIT, ERROR_REASONS, ERROR_STATUS, type ErrorCode } from '../../base/errors.ts';
import { CONTEXT_CALLS } from './call-schemas.ts';

type Component = Readonly<Record<string, unknown>> & { readonly $id: string };

export const count = { type: 'integer', minimum: 0 } as const;
const flag = { type: 'boolean' } as const;
export const text = { type: 'string' } as const;
const textOrNull = { type: ['string', 'null'] } as const;
const countOrNull = { type: ['integer', 'null'], minimum: 0 } as const;
export const anyObject = { type: 'object', additionalProperties: true } as const;
export const instant = { type: 'string', format: 'date-time', description: 'RFC 3339, UTC, milliseconds.' } as const;

export const ARCHIVE_STATES = ['none', 'ok', 'starting', 'unreachable', 'failing', 'repairing', 'behind', 'ahead', 'empty', 'foreign', 'differs', 'off'] as const;

export function ref(name: string): { readonly $ref: string } {
  return { $ref: `${name}#` };
}

export const CREATE = { oneOf: [{ type: 'boolean' }, ref('Settings')], description: 'Create the context if there is none, with default or these settings.' } as const;

/** Schema of an object with fields that are always there, and others that may be. */
export function withOptional<R extends object, O extends object>(required: R, optional: O): object {
  return closed({ ...required, ...optional }, Object.keys(required) as (keyof (R & O))[]);
}

export function listOf(items: object): object {
  return { type: 'array', items };
}

const PAGE_LIMIT_MAX = 1000;
const PAGE_LIMIT_DEFAULT = 100;

export const CONTEXT = { id: { type: 'string', minLength: 1, maxLength: CONTEXT_ID_BYTES_MAX, description: `Context id: 1 to ${CONTEXT_ID_BYTES_MAX} bytes of UTF-8 without control characters, percent-encoded.` } } as const;
export const BRANCH = {
  branch: { type: 'boolean', description: "Present if another request has displaced the message at an application's URL." },
} as const;
export const FOUND_MESSAGE = closed({ seq: count, role: text, snippet: text, inserted_at: instant, ...BRANCH }, ['seq', 'role', 'snippet', 'inserted_at']);
export const CONSISTENCY = {
  consistency: { type: 'string', enum: ['linearizable', 'stale'], default: 'linearizable', description: '`stale` answers from the local replica, even without quorum; X-Applied-Index is its log position.' },
} as const;
export const FRESHNESS = {
  ...CONSISTENCY,
  after_version: { type: 'integer', minimum: 0, description: 'Accept any state with at least this version. A replica that has it answers without asking the leader.' },
} as const;
export function freshnessOf({ consistency, after_version: afterVersion }: { readonly consistency: Consistency; readonly after_version: number | null }): Freshness {
  return afterVersion === null ? consistency : { afterVersion };
}
export const ATTACHMENTS = {
  attachments: { type: 'string', enum: ['inline', 'links'], default: 'inline', description: '`links` replaces files by the paths of their content. A path ends in ?base64 for plain base64, and has ?type= for an uncommon media type.' },
} as const;
export const LIMIT = { limit: { type: 'integer', minimum: 1, description: `Entries of a page: ${PAGE_LIMIT_DEFAULT} if absent, ${PAGE_LIMIT_MAX} at most; a larger limit counts as ${PAGE_LIMIT_MAX}.` } } as const;
export const PARTS = { parts: { type: 'string', enum: ['stored', 'items'], default: 'stored', description: '`items`: as OpenAI items: messages, function calls and their outputs, whatever client wrote them. The output of a failed tool has the status incomplete.' } } as const;
export const CURSOR = { cursor: { type: 'string', description: 'next_cursor of the previous page; absent: the first page.' } } as const;

export const READ_ERRORS: readonly ErrorCode[] = ['invalid_context_id', 'context_not_found', 'timeout'];
export const WRITE_ERRORS: readonly ErrorCode[] = [...READ_ERRORS, 'invalid_json', 'context_tombstoned', 'context_purged', 'read_only'];

/** Entries of a page for the query parameter `limit`. */
export function pageSize(limit: number | null): number {
  return Math.min(limit ?? PAGE_LIMIT_DEFAULT, PAGE_LIMIT_MAX);
}

/** Schema of a page with a cursor. */
export function pageOf(name: string, items: object, optional: object = {}): object {
  return { type: 'object', additionalProperties: false, properties: { [name]: listOf(items), ...optional, next_cursor: { type: ['string', 'null'] } }, required: [name, 'next_cursor'] };
}

const EXCERPT = { ...closed({ role: { type: 'string' }, parts: { type: 'array', items: { type: 'object', additionalProperties: true } } }), type: ['object', 'null'] } as const;
const PREVIEW = { ...closed({ first: EXCERPT, last: EXCERPT, question: { type: 'string', description: 'The text of the newest question, or its two ends. Absent if the last 8 messages have none.' }, calls: CONTEXT_CALLS }, ['first', 'last']), description: 'With include=preview: the first question and the newest message, cut short, and the model calls. `first` is among the first 16 messages. Questions skip the preambles of coding agents: texts that begin with "# AGENTS.md instructions", or are wrapped in a tag with - or _ in its name. Texts are cut at 1,500 characters, lists and objects at 12 members, and parts at 8,192 characters. Files and large texts are not loaded, and end in "…".' } as const;
export const SHARE = { type: 'string', enum: ['whole', 'part', 'none'], description: 'What an erasure of the user takes: the context, her messages in it, or nothing.' } as const;
export const LISTED_CONTEXT = { allOf: [ref('Context'), { type: 'object', properties: { share: SHARE, has_others: { type: 'boolean', const: true, description: 'With the share whole: it is older than authors, and other people have written since.' }, preview: PREVIEW, last_message: { anyOf: [ref('Message'), { type: 'null' }], description: 'With include=last_message.' }, last_message_at: { ...instant, description: 'With order=last_message_at, which sorts equal times by id: inserted_at of the message that was appended last, even if it is removed. An imported time is kept between 1970 and updated_at. Until a message is appended, it is the time of creation, also for a fork, or updated_at for data of an earlier release.' } } }] };

export const RECENT_PAGE = closed({
  results: listOf(closed({
    context: text,
    updated_at: instant,
    fields: listOf(closed({ name: text, value: text })),
    messages: listOf(FOUND_MESSAGE),
  })),
  searched: closed({
    contexts: count,
    partly: { ...count, description: 'Contexts so long that only their newest messages were searched, or lost.' },
    back_to: { type: ['string', 'null'], description: 'updated_at of the last context searched.' },
    complete: { type: 'boolean', description: 'No older context can match.' },
  }),
  next_cursor: { type: ['string', 'null'] },
});

export const SEARCH_RESULT = closed({
  context: text,
  seq: count,
  snippet: { type: 'string', description: 'Text around the first match.' },
  inserted_at: instant,
  score: { type: 'number', description: 'Higher is better. Comparable within one query.' },
});

/** Calibration from usage reports. */
export const calibration = {
  calibration: { type: 'number', description: 'Provider tokens per counted token; 1 before the first report.' },
  fixed_tokens: { ...count, description: 'Tokens that the provider adds to every window: tool definitions, templates.' },
} as const;

const typeName = { type: 'string', maxLength: PART_TYPE_BYTES_MAX } as const;
const withField = (name: string, schema: object): object => ({ properties: { [name]: schema }, required: [name] });
const SNAKE_CASE_MEMBERS = ['function_call', 'function_response', 'inline_data', 'file_data', 'executable_code', 'code_execution_result', 'tool_call', 'tool_response', 'thought_signature'];
const part = {
  type: 'object',
  properties: { type: { ...typeName, description: 'Required, except in parts of Pydantic AI, Gemini and Bedrock.' } },
  additionalProperties: true,
  // A condition, since generators of client types would make a union of a plain anyOf.
  if: { anyOf: [withField('part_kind', typeName), ...TOOL_MEMBERS.map((name) => withField(name, { type: 'object' })), ...[...CONTENT_MEMBERS, ...SNAKE_CASE_MEMBERS].map((name) => withField(name, {}))] },
  else: { required: ['type'] },
} as const;

const hasAny = (names: readonly string[]): object => ({ anyOf: names.map((name) => ({ required: [name] })) });
const listOrNull = { type: ['array', 'null'] } as const;
const CHAT_TYPES = {
  tool_calls: { ...listOrNull, items: { type: 'object', properties: { id: textOrNull }, ...hasAny(['function', 'custom']) } },
  tool_call_id: textOrNull,
  function_call: { type: 'null' },
  ...Object.fromEntries(['name', 'refusal', 'reasoning', 'reasoning_content'].map((name) => [name, textOrNull])),
  ...Object.fromEntries(['images', 'reasoning_details', 'thinking_blocks'].map((name) => [name, listOrNull])),
};
const API_TYPES: Record<(typeof API_FIELDS)[number], object> = { type: { type: 'string', enum: ['message'] }, status: text, phase: text, agent: anyObject, clear_at: text, output_config: anyObject, providerOptions: anyObject, summary: flag };
/** A message has parts or is one of Chat Completions, where the assistant and tool results need no content. */
const PARTS_OR_CONTENT = {
  if: { required: ['parts'] },
  then: { not: hasAny(['content', ...CHAT_MESSAGE_FIELDS]) },
  else: {
    properties: CHAT_TYPES,
    anyOf: [
      withField('content', { type: ['string', 'array'], items: part }),
      withField('tool_call_id', text),
      { ...withField('output_config', { minProperties: 1 }), not: hasAny(CHAT_MESSAGE_FIELDS) },
      { properties: { role: { enum: ['assistant'] }, content: { type: 'null' } }, ...hasAny(['content', ...CHAT_MESSAGE_FIELDS]) },
    ],
  },
};

export const EXAMPLE_MESSAGE = { role: 'user', parts: [{ type: 'text', text: 'Where is my order?' }] };
const EXAMPLE_STORED = { seq: 1, version: 1, ...EXAMPLE_MESSAGE, token_count: 5, metadata: {}, inserted_at: '2026-01-05T09:30:00.000Z' };

const windowHead = { version: count, config_revision: count } as const;
export const MEANING = {
  meaning: { ...flag, description: 'Only with an embedding model: whether vectors took part in the ranking.' },
  meaning_reason: { ...text, description: 'Why they did not.' },
} as const;
const recalled = {
  description: 'With recall_tokens, once messages have left: those that the window quotes before its newest question. `tokens` are counted ones.',
  ...closed({ seqs: listOf(count), tokens: count, complete: { ...flag, description: 'False if a bound or the archive has ended the search.' }, ...MEANING }, ['seqs', 'tokens', 'complete']),
} as const;
const windowRest = {
  used_tokens: count,
  needs_compaction: flag,
  token_budget: count,
  segments: { type: 'array', items: closed({ type: { type: 'string', enum: ['summary', 'live'] }, from_seq: count, to_seq: count }) },
  truncated: flag,
  over_budget: { ...flag, description: 'Even what every window keeps does not fit. Tool results then get a quarter of the budget.' },
  prefix_hash: { ...text, description: 'SHA-256 of everything before the newest message. Without `for`, that includes metadata.' },
  stable_since_version: count,
} as const;
const cacheDue = { ...flag, description: "With cache=auto: present if a mark for Claude's prompt cache is likely to pay." } as const;
const dialect = { ...text, description: 'The dialect that was applied; absent: none.' } as const;
const sum = closed({ messages: count, tokens: count });
const SHRUNK_BY = ['mask', 'max_result_tokens', 'budget'] as const;
const LEFT_BY = ['compact', 'last_n', 'skip_parts', 'late_result', 'bounds', 'budget', 'cache_cost', 'cache_expired'] as const;

const series = (description: string): object => ({ ...listOf({ type: ['number', 'null'] }), description });
const NODE_HISTORY = closed({
  id: text,
  messages_per_second: series('Appended messages.'),
  requests_per_second: series('Answered requests.'),
  failures_per_second: series('Requests answered with 429 or 5xx.'),
  append_p99_ms: series('99 of 100 appends were faster.'),
  cpu_cores: series('Processor time per time.'),
  storage_bytes: series('Bytes in LevelDB.'),
  archive_lag: series('Messages that are not archived yet; null if the archive is off.'),
});

/** `#/components/schemas/…` */
export const COMPONENTS: readonly Component[] = [
  {
    $id: 'Error',
    type: 'object',
    additionalProperties: true,
    required: ['error', 'message'],
    properties: {
      error: { type: 'string', enum: Object.keys(ERROR_STATUS) },
      message: { type: 'string', description: 'The problem, and what to do.' },
      path: { type: 'string', description: 'The field, parameter or header at fault.' },
      expected: { ...count, description: 'conflict: version that the call expected.' },
      found: { ...count, description: 'conflict: version of the context.' },
      expires_at: { ...instant, description: 'claim_held: end of the claim.' },
      offset: { ...count, description: 'conflict: chunks that the draft has.' },
      seq: { ...count, description: 'message_exists: the message with that id. draft_ended: the message that finished it.' },
      reason: { type: 'string', enum: ERROR_REASONS, description: 'draft_ended: how it ended. `erased`, also with conflict: an erasure has overtaken the call, so do not repeat it.' },
      limit: { type: 'string', enum: ['requests', 'bytes', 'contexts', 'streams', 'share', DAILY_LIMIT], description: 'rate_limited: the limit of the tenant or the application.' },
      active_nodes: { ...count, description: 'would_lose_quorum: nodes that would be left.' },
      groups: { ...count, description: 'would_lose_quorum: groups that would be lost.' },
      outcome: { type: 'string', enum: ['unknown', 'not_applied'], description: 'Whether a failed write may have been applied.' },
    },
    examples: [{ error: 'conflict', message: 'Context version changed (expected 83, found 84)', expected: 83, found: 84 }],
  },
  {
    $id: 'AnthropicError',
    ...closed({
      type: { type: 'string', enum: ['error'] },
      error: closed({
        type: text,
        message: text,
        details: closed({ error_code: { type: 'string', enum: Object.keys(ERROR_STATUS) } }),
      }),
    }),
  },
  {
    $id: 'OpenAIError',
    ...closed({
      error: closed({
        message: text,
        type: { type: 'string', enum: ['invalid_request_error', 'server_error'] },
        param: { ...textOrNull, description: 'As `path` of Error.' },
        code: { type: 'string', enum: Object.keys(ERROR_STATUS) },
      }),
    }),
    description: 'An error of /v1/conversations.',
  },
  { $id: 'Policy', oneOf: Object.values(POLICIES), examples: PUT_BODY.properties.policy.examples },
  { $id: 'Settings', ...PUT_BODY, properties: { ...PUT_BODY.properties, policy: ref('Policy') } },
  {
    $id: 'Context',
    ...withOptional({
      id: text,
      status: { type: 'string', enum: ['active', 'tombstoned'] },
      token_budget: count,
      trigger_ratio: { type: 'number' },
      policy: { type: 'object', properties: { strategy: text, config: anyObject }, required: ['strategy', 'config'] },
      model: { type: ['string', 'null'] },
      metadata: anyObject,
      ttl_seconds: { type: ['integer', 'null'] },
      set_by: { ...closed(SET_BY), description: "Who has set each. What a caller has chosen stays. The others follow the application's entry, or else the default." },
      version: count,
      config_revision: count,
      last_seq: count,
      message_count: { ...count, description: 'Current messages.' },
      archived_seq: count,
      trimmed_seq: count,
      used_tokens: count,
      needs_compaction: flag,
      ...calibration,
      last_usage: { description: 'The newest usage report, or null.', anyOf: [closed({ version: count, input_tokens: count, output_tokens: count, cached_tokens: count, tool_tokens: count }), { type: 'null' }] },
      created_at: instant,
      updated_at: instant,
    }, {
      dialect: { ...text, description: 'Present if it was set.' },
      app: {
        ...closed({ name: text, follows: listOf(text) }),
        description: 'Present if its application has settings. follows names those that the context takes from there: ttl_seconds, policy, upstream.',
      },
      model_fit: {
        ...closed({ model: text, size: { type: ['integer', 'null'], description: 'Tokens that the model takes; null: they are guessed.' }, learnt_at: { type: ['string', 'null'], description: 'When a call showed that size.' }, budget: count, is_budget_set: { ...flag, description: 'False: token_budget follows the model.' } }),
        description: 'Present if the gateway has fitted the context to its model. With a size, windows get the smaller of budget and token_budget.',
      },
      tokenizer: {
        ...closed({ encoding: text, source: { type: 'string', enum: ['family', 'default'] } }),
        description: 'Present if the server does not list the model: the encoding that counts for it, and why.',
      },
      retained: { ...closed({ user_id: text, app: text }, []), description: 'The owner and the application, where the metadata does not name them.' },
      shared: { ...flag, description: 'Present if people have written in it, and nobody owns it.' },
      erasing: { ...flag, description: 'Present while erased messages are being removed from all disks. A read of one context also covers the copies of the gateway.' },
      checksum_key: { type: 'string', description: 'Encrypts the checksums of messages that the gateway records. Any erasure in the context deletes it.' },
      has_records: { type: 'boolean', description: 'Present if listCalls may have calls.' },
      imported_seq: { ...count, description: 'Of an imported context: the last message that an import added. The windows of answers up to it are unknown.' },
      forked_from: { ...closed({ id: text, seq: count, version: count }), description: 'Of a fork: the source, its last copied message, and its version then.' },
    }),
    additionalProperties: true,
  },
  {
    $id: 'NewMessage',
    ...closed(
      {
        role: { type: 'string', minLength: 1, maxLength: ROLE_BYTES_MAX },
        parts: { type: 'array', maxItems: PARTS_MAX, items: part },
        content: { type: ['string', 'array', 'null'], items: {}, description: 'Instead of parts: a string, which becomes one text part, or a list of parts. Only the assistant and tool results may have none.' },
        ...Object.fromEntries(CHAT_MESSAGE_FIELDS.map((name) => [name, { description: 'With content: as in Chat Completions.' }])),
        ...Object.fromEntries(Object.entries(API_TYPES).map(([name, schema]) => [name, { ...schema, description: "As in a provider's message. Kept in metadata." }])),
        metadata: anyObject,
        token_count: { ...count, maximum: TOKEN_COUNT_MAX, description: 'Replaces the estimate.' },
        id: { type: 'string', maxLength: ID_BYTES_MAX, description: "The client's own id. It names at most one current message of a context. An empty one counts as none." },
        seq: { description: 'Ignored.' },
        version: { description: 'Ignored.' },
        inserted_at: { description: 'Original time of an imported message, in RFC 3339, from the year 1 to 9999. It is kept to the millisecond. Ignored if it is no such time, beside seq or version, and in edits and replacements.' },
        edited_at: { description: 'Ignored.' },
        replaced_at_version: { description: 'Ignored.' },
        branch: { description: 'Ignored.' },
        author: { type: 'string', description: "Who wrote it, in place of Fastpaca-User. A person's JWT or token may name only her. Ignored in an edit, and beside seq unless the append has `imported` and names no user." },
      },
      ['role'],
    ),
    ...PARTS_OR_CONTENT,
    examples: [EXAMPLE_MESSAGE],
  },
  {
    $id: 'Message',
    ...closed(
      {
        seq: count,
        version: count,
        id: text,
        role: text,
        parts: { type: 'array', items: part },
        token_count: count,
        metadata: anyObject,
        author: { ...text, description: 'The person whom it or its request named. An answer has the author of its question. Absent in windows.' },
        inserted_at: instant,
        edited_at: { ...instant, description: 'Time of the latest edit; absent for a message that was never edited.' },
        replaced_at_version: { ...count, description: 'Only with include=all: the version that removed the message, or replaced this content.' },
        ...BRANCH,
      },
      ['role', 'parts', 'token_count', 'metadata', 'inserted_at'],
    ),
    additionalProperties: true,
    examples: [EXAMPLE_STORED],
  },
  { $id: 'Window', ...withOptional({ ...windowHead, messages: listOf(ref('Message')), ...windowRest }, { recalled, cache_due: cacheDue, turns: { ...listOf(count), description: 'With turns=true: seqs of the questions, which begin turns.' } }), additionalProperties: true, not: { required: ['overhead_tokens'] } },
  {
    $id: 'ProviderWindow',
    ...closed({ ...windowHead, system: { description: 'System prompt, for providers that take it separately.' }, messages: listOf(anyObject), ...windowRest, recalled, dialect, ui_steps: { type: 'boolean', description: 'Present if ui_steps was applied.' }, cache_due: cacheDue, prompt_cache_key: text, overhead_tokens: count }, ['version', 'messages', 'overhead_tokens']),
    additionalProperties: true,
    description: "Answer with for=…: as Window, with messages in the provider's request shape.",
  },
  {
    $id: 'ResponsesWindow',
    ...closed({ ...windowHead, instructions: { ...text, description: 'System text that opens the window.' }, input: listOf(anyObject), ...windowRest, recalled, dialect, cache_due: cacheDue, prompt_cache_key: text, overhead_tokens: count }, ['version', 'input', 'overhead_tokens']),
    additionalProperties: true,
    description: "Answer with for=openai-responses: as Window, with items of OpenAI's Responses API.",
  },
  {
    $id: 'GeminiWindow',
    ...closed({ ...windowHead, systemInstruction: { ...anyObject, description: 'System prompt, as a Content.' }, contents: listOf(anyObject), ...windowRest, recalled, dialect, cache_due: cacheDue, overhead_tokens: count }, ['version', 'contents', 'overhead_tokens']),
    additionalProperties: true,
    description: "Answer with for=gemini: as Window, with Gemini's contents.",
  },
  {
    $id: 'AnyWindow',
    oneOf: ['Window', 'ProviderWindow', 'ResponsesWindow', 'GeminiWindow', 'Explanation'].map(ref),
    description: 'Its fields depend on `for` and `explain`.',
  },
  {
    $id: 'Cluster',
    ...closed({
      cluster_id: textOrNull,
      coordinator: textOrNull,
      exposure: { type: 'string', enum: EXPOSURES, description: 'Who may call the node that answers: callers with credentials, its own machine, or anyone (FASTPACA_OPEN).' },
      formats: { ...closed({ disk: count, wire: count, command: count }), type: ['object', 'null'] },
      nodes: listOf(closed({
        id: text,
        address: text,
        zone: textOrNull,
        state: { type: 'string', enum: ['active', 'draining', 'drained', 'removed', 'unreachable'] },
        reason: textOrNull,
        groups: count,
        leaders: count,
        contexts: { ...closed({ hot: count, cold: count }), type: ['object', 'null'], description: 'In its replicas. Null if it is unreachable.' },
        version: textOrNull,
        disk: { ...closed({ state: { type: 'string', enum: ['ok', 'slow', 'low', 'full'] }, used_bytes: count, free_bytes: count }), type: ['object', 'null'] },
        lag: { ...closed({ state: { type: 'string', enum: ['lagging', 'recovering'] }, cause: { type: 'string', enum: ['disk', 'cpu', 'link'] } }), type: ['object', 'null'], description: 'Lagging: far slower than its peers. Recovering: its leaders return after a quiet time. Otherwise null.' },
      })),
      groups: listOf(closed({
        id: count,
        leader: textOrNull,
        term: countOrNull,
        replicas: listOf(text),
        commit: countOrNull,
        applied: countOrNull,
        state: { type: 'string', enum: ['ok', 'joining', 'damaged', 'remote'], description: 'Of the replica on this node.' },
      })),
      moves: { ...listOf(closed({ group: count, node: text, replica: count, phase: { type: 'string', enum: ['joining', 'leaving'] }, waits_for: textOrNull })), description: 'Replicas that are joining or leaving a group.' },
      damaged: { ...listOf(closed({ node: text, group: count, replica: count, reason: text })), description: 'Damaged replicas that will be replaced.' },
      waiting: { ...listOf(text), description: 'Changes that are due but blocked.' },
      lost_contexts: { ...count, description: 'Contexts that the archive has lost for good, in whole or in part.' },
      events: { ...listOf(closed({ at: instant, text })), description: 'The last 50 events that this node saw, latest first. GET /v1/cluster/events has more.' },
    }),
  },
  {
    $id: 'ClusterEvents',
    ...closed({
      events: listOf(closed({
        kind: { type: 'string', enum: ['outage', 'unreachable', 'restart', 'election', 'move', 'membership', 'backup', 'backup_failed'] },
        at: instant,
        until: { ...instant, type: ['string', 'null'], description: 'Null while it lasts.' },
        node: textOrNull,
        text,
      })),
      nodes: listOf(closed({ id: text, restart: closed({ safe: flag, text }), disk_full: { ...closed({ days: count, text }), type: ['object', 'null'] }, spare: flag })),
    }),
  },
  {
    $id: 'ClusterJobs',
    ...closed({
      jobs: listOf(closed({
        name: { type: 'string', enum: JOB_NAMES },
        node: { ...textOrNull, description: 'Null for backups, which belong to the cluster.' },
        state: { type: 'string', enum: JOB_STATES },
        last_success_at: { ...instant, type: ['string', 'null'] },
        last_error: { ...textOrNull, description: 'Stays after a success.' },
        last_error_at: { ...instant, type: ['string', 'null'] },
        backlog: count,
      })),
      missing: { ...listOf(closed({ node: text, reason: { type: 'string', enum: ['unreachable'] } })), description: 'Members whose jobs are not known.' },
    }),
  },
  {
    $id: 'ArchiveStatus',
    ...closed({
      state: { type: 'string', enum: ARCHIVE_STATES },
      message: { ...text, description: 'The cause and the remedy.' },
      nodes: listOf(closed({ node: text, state: { type: 'string', enum: [...ARCHIVE_STATES, 'unknown'] } })),
    }),
  },
  {
    $id: 'ArchiveSurvey',
    ...withOptional({
      lost: listOf(withOptional({ id: text, tenant: textOrNull, lost_messages: count, recoverable: { ...flag, description: 'An adoption rebuilds it from what Postgres has, without what is lost.' } }, {
        withheld_messages: { ...count, description: 'Messages that return as removed, because some of them were, and nothing tells which.' },
        lost_files: { ...count, description: 'Files and large texts that a note replaces.' },
        lost_edits: { ...flag, description: 'Messages may return as they were before an edit.' },
        lost_summary: { ...flag, description: 'The window loses its summary, or the replacement of a compaction.' },
      })),
      next_cursor: textOrNull,
    }, { surplus: closed({ contexts: count, messages: count, compactions: count, calls: count, images: count }) }),
  },
  { $id: 'ClusterHistory', ...closed({ interval_seconds: count, from: instant, nodes: listOf(NODE_HISTORY) }) },
  {
    $id: 'Explanation',
    ...withOptional({
      ...windowHead,
      messages: {
        type: 'array',
        items: withOptional({
          seq: count,
          version: { ...count, description: 'Version that added the message.' },
          state: { type: 'string', enum: ['in', 'stripped', 'dropped', 'summarised'] },
          rule: { type: ['string', 'null'], enum: [...new Set([...LEFT_BY, ...SHRUNK_BY]), 'steps', null] },
          at_version: { type: ['integer', 'null'], description: 'Version at which the rule took effect.' },
          token_count: count,
          tokens_shown: count,
          parts_taken: { type: 'array', items: closed({ index: count, type: text, tokens: count }) },
        }, {
          returned_at_version: { ...count, description: 'Version at which a refill brought it back.' },
          parts_shrunk: { type: 'array', description: 'Tool results that are shown shorter, with the tokens of their output.', items: closed({ index: count, rule: { type: 'string', enum: SHRUNK_BY }, tokens: count, tokens_shown: count }) },
        }),
      },
      next_seq: { type: ['integer', 'null'] },
      arithmetic: closed({
        token_budget: count,
        budget: count,
        ...calibration,
        trigger_tokens: { type: 'number' },
        target_tokens: { type: 'number' },
        stored: sum,
        left_out: sum,
        replacement: sum,
        pinned: sum,
        rest: sum,
        sum,
        used_tokens: count,
      }),
    }, {
      left_out: {
        description: 'With fold=true: runs of messages that left for the same reason, at `at_version`. Before the last 100 runs, a run may span several versions, and names the latest.',
        ...listOf(closed({ from_seq: count, to_seq: count, messages: count, state: { type: 'string', enum: ['dropped', 'summarised'] }, rule: { type: 'string', enum: LEFT_BY }, at_version: count })),
      },
      recalled,
      omitted: {
        description: 'With for=…: parts of the whole window that this format leaves out. `seq` is null in a replacement.',
        ...listOf(closed({ seq: countOrNull, index: count, type: text, reason: { type: 'string', enum: OMISSIONS } })),
      },
    }),
    description: 'Answer with explain=true: state of each message, and the sums.',
  },
  {
    $id: 'Compaction',
    ...closed({
      version: count,
      rule: { type: 'string', enum: ['compact', 'last_n', 'skip_parts', 'late_result', 'bounds', 'cache_cost', 'cache_expired', 'refill'] },
      config_revision: count,
      made_at: instant,
      from_seq: count,
      to_seq: count,
      late_seqs: listOf(count),
      replacement_messages: count,
      before: sum,
      after: sum,
    }),
    additionalProperties: true,
  },
  { $id: 'Appended', ...closed({ seq: count, version: count, token_estimate: count }), examples: [{ seq: 1, version: 1, token_estimate: 5 }] },
];
