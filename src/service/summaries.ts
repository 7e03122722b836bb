/**
 * Hands out the pieces of a summary and stores their texts, for the node's own job and for workers
 * of the application. Only the latter take claims: a group has one leader, and apply refuses a
 * piece that is out of date.
 */
import { randomBytes } from 'node:crypto';
import { ApiError } from '../base/errors.ts';
import type { ClientName } from '../base/fair-queue.ts';
import type { JsonObject } from '../base/json.ts';
import { closed, invalid, type ValueOf } from '../base/validation.ts';
import {
  CLAIM_TOKEN_BYTES,
  CLAIM_TTL_SECONDS_MAX,
  decodeCommand,
  encodeCommand,
  LIFE_FORMAT,
  type Command,
  type ContextConfig,
  type NewMessage,
  type Reply,
} from '../contexts/index.ts';
import { CLAIM_BODY, decodeClaimToken, unpackCommand, type MadeCommand } from '../ingest/index.ts';
import { type PieceQuery, type SummariesQuery, accepted, toJson } from '../queries/index.ts';
import {
  type ContextReads,
  headOf,
  type Piece,
  densityOf,
  lengthFor,
  promptOf,
  withHeading,
  type Density,
  type StoredSummaries,
} from '../reads/index.ts';
import type { Reading } from './typed-reads.ts';

/** Characters of the summary so far, and of the new messages, whose tokens are counted. */
const SAMPLE_CHARS = 1500;
/** Counted tokens of a message without a text. */
const MESSAGE_TOKENS = 4;
const KEEP_RATIO_DEFAULT = 0.3;
const TTL_SECONDS_DEFAULT = 120;

export const SUMMARY_BODY = {
  ...closed(
    {
      piece: { type: 'string', description: 'From the last answer. Without text, gives it back.' },
      text: { type: 'string', description: 'The summary of the messages of that piece.' },
      claim: {
        ...CLAIM_BODY.properties.claim,
        description: '32 random digits, so that a first call can be repeated.',
      },
      shorten: { type: 'boolean', description: 'true: files become notes.' },
      piece_tokens: {
        type: 'integer',
        minimum: 16,
        maximum: 100_000_000,
        description: 'Tokens of the new messages in a piece; absent: what fits the budget.',
      },
      keep_ratio: {
        type: 'number',
        minimum: 0,
        maximum: 1,
        description: `Under manual: share of the budget that stays as messages; absent: ${KEEP_RATIO_DEFAULT}. The newest question and step always stay.`,
      },
      ttl_seconds: {
        type: 'integer',
        minimum: 1,
        maximum: CLAIM_TTL_SECONDS_MAX,
        description: `Other workers get no piece for so long; absent: ${TTL_SECONDS_DEFAULT}.`,
      },
    },
    [],
  ),
  examples: [{ shorten: true }],
} as const;

interface SummariesOptions {
  readonly reads: ContextReads;
  readonly propose: (command: Command) => Promise<Reply>;
  /** Encodes the body of a compaction, with the tokenizer of the context. */
  readonly prepare: (id: string, body: Buffer, client: ClientName) => Promise<Prepared>;
}

interface Prepared {
  readonly made: MadeCommand;
  readonly config: ContextConfig;
}

export class Summaries {
  readonly #options: SummariesOptions;

  constructor(options: SummariesOptions) {
    this.#options = options;
  }

  /**
   * The next piece; null if none is due. A finished summary that only has to enter the window does
   * so here.
   */
  async piece(id: string, query: Partial<PieceQuery>, client: ClientName): Promise<Piece | null> {
    const { tokens = null, keepRatio = KEEP_RATIO_DEFAULT, shorten = false } = query;
    const verb = { verb: 'piece', query: { tokens, keepRatio, shorten } } as const;
    const { body } = await this.#options.reads.read(id, verb, 'linearizable', client);
    const piece: Piece | null = JSON.parse(body.toString());
    if (piece === null || piece.messages.length > 0) return piece;
    await this.#options.propose({ type: 'summarise', context: id, ...piece.range, message: null });
    return null;
  }

  /** The context's summaries and their sources. */
  async stored(
    id: string,
    query: SummariesQuery,
    { freshness, client }: Pick<Reading, 'freshness' | 'client'>,
  ): Promise<StoredSummaries> {
    const { reads } = this.#options;
    const { body } = await reads.read(id, { verb: 'summaries', query }, freshness, client);
    return JSON.parse(body.toString());
  }

  /**
   * Measures how many tokens the piece's own text takes, since a Polish word takes twice as many as
   * an English one.
   */
  async density(id: string, { summary, transcript }: Piece, client: ClientName): Promise<Density> {
    const middle = Math.max(0, (transcript.length - SAMPLE_CHARS) >> 1);
    const sample = `${summary.slice(0, SAMPLE_CHARS)}\n${transcript.slice(middle, middle + SAMPLE_CHARS)}`;
    const { message } = await this.#prepare(id, sample, client);
    return densityOf(sample, Math.max(1, message.tokens - MESSAGE_TOKENS));
  }

  /** Counted tokens of `text` as the summary of the piece. `store` cuts off what exceeds its bound. */
  async count(id: string, piece: HeldPiece, text: string, client: ClientName): Promise<number> {
    return (await this.#prepare(id, withHeading(text, piece.summaryTokens), client)).message.tokens;
  }

  /** Stores `text` as the summary of the piece. Returns false if the piece is out of date. */
  async store(id: string, piece: HeldPiece, text: string, client: ClientName): Promise<boolean> {
    const made = await this.#messageOf(id, text, piece.summaryTokens, client);
    const metadataText = piece.metadata && Buffer.from(JSON.stringify(piece.metadata));
    const message = { ...made, metadataText: metadataText ?? made.metadataText };
    const command = { type: 'summarise', context: id, ...piece.range, message } as const;
    const reply = await this.#options.propose(command);
    if (!reply.ok && reply.code === 'invalid_command') throw unknownPiece();
    return accepted(id, 'summarise', reply).isStored;
  }

  /** POST …/summary: takes a text, and answers with the next piece. */
  async exchange(
    id: string,
    body: ValueOf<typeof SUMMARY_BODY>,
    client: ClientName,
  ): Promise<Buffer> {
    const { text, shorten = false, ttl_seconds: ttlSeconds = TTL_SECONDS_DEFAULT } = body;
    const { held, token } = workerOf(body);
    const claim = async (seconds: number): Promise<boolean> =>
      (await this.#options.propose({ type: 'claim', context: id, ttlSeconds: seconds, token })).ok;
    const query = {
      shorten,
      tokens: body.piece_tokens ?? null,
      keepRatio: body.keep_ratio ?? KEEP_RATIO_DEFAULT,
    };
    const stored =
      held !== null && text !== undefined && (await this.store(id, held, text, client));
    const due = held === null || stored ? await this.piece(id, query, client) : null;
    const length = due && lengthFor(due.summaryTokens, await this.density(id, due, client));
    const isGiven = due !== null && length !== null && (await claim(ttlSeconds));
    if (!isGiven && held !== null) await claim(0);
    const next = isGiven ? handedOut(due, token, promptOf(due, length)) : NO_PIECE;
    return toJson({ stored, ...next });
  }

  async #messageOf(
    id: string,
    text: string,
    tokensMax: number,
    client: ClientName,
  ): Promise<NewMessage> {
    const { message, config } = await this.#prepare(id, withHeading(text, tokensMax), client);
    const isBounded = config.policy.strategy === 'summary';
    if (!isBounded || message.tokens <= tokensMax || text.length <= 2) return message;
    const chars = Math.floor((text.length * tokensMax) / message.tokens) - 2;
    return this.#messageOf(id, headOf(text, Math.max(1, chars)), tokensMax, client);
  }

  async #prepare(id: string, text: string, client: ClientName) {
    const replacement = [{ role: 'user', content: text.toWellFormed() }];
    const body = Buffer.from(JSON.stringify({ replacement }));
    const { made, config } = await this.#options.prepare(id, body, client);
    const command = decodeCommand(unpackCommand(made.command) ?? made.command);
    const [message] = command?.type === 'compact' ? command.replacement : [];
    if (message === undefined || made.attachments.length > 0) {
      throw new ApiError('payload_too_large', 'A summary must fit FASTPACA_MAX_MESSAGE_BYTES.');
    }
    return { message, config };
  }
}

/** A piece whose summary is being written. Only a summary of a request has `metadata`. */
type HeldPiece = Pick<Piece, 'range' | 'summaryTokens'> & { readonly metadata?: JsonObject };

const NO_PIECE = {
  piece: null,
  messages: [],
  prompt: '',
  has_files: false,
  instructions: '',
  summary_tokens: 0,
};

function handedOut(piece: Piece, claim: Uint8Array, prompt: string): object {
  return {
    piece: encodeTicket(piece, claim),
    messages: piece.messages,
    prompt,
    has_files: piece.hasFiles ?? false,
    instructions: piece.instructions,
    summary_tokens: piece.summaryTokens,
  };
}

/** The piece that a worker holds, and its claim. Throws ApiError invalid_request. */
function workerOf({ piece, text, claim }: ValueOf<typeof SUMMARY_BODY>) {
  const held = piece === undefined ? null : decodeTicket(piece);
  if (text !== undefined && held === null)
    throw invalid('piece', 'text needs the piece that it summarises.');
  if (text?.trim() === '') throw invalid('text', 'text is empty. Send the summary of the piece.');
  const named = claim === undefined ? null : decodeClaimToken(claim);
  return { held, token: held?.claim ?? named ?? randomBytes(CLAIM_TOKEN_BYTES) };
}

/** A worker's ticket: its claim, the bound of the text, and the command without its message. */
function encodeTicket({ range, summaryTokens }: HeldPiece, claim: Uint8Array): string {
  const command = encodeCommand(
    { type: 'summarise', context: '', ...range, message: null },
    LIFE_FORMAT,
  );
  return `${summaryTokens}.${Buffer.concat([claim, command]).toString('base64url')}`;
}

function decodeTicket(ticket: string): HeldPiece & { readonly claim: Uint8Array } {
  const [, tokens, encoded = ''] = /^(\d{1,9})\.([\w-]+)$/.exec(ticket) ?? [];
  const bytes = Buffer.from(encoded, 'base64url');
  const command = decodeCommand(bytes.subarray(CLAIM_TOKEN_BYTES));
  if (command?.type !== 'summarise') throw unknownPiece();
  const { version, from, to, isLast, incarnation = 0 } = command;
  const range = { version, from, to, isLast, incarnation };
  return { range, summaryTokens: Number(tokens), claim: bytes.subarray(0, CLAIM_TOKEN_BYTES) };
}

function unknownPiece(): ApiError {
  return invalid('piece', 'piece must be the string that the last answer of this call had.');
}
