/** Operations on drafts: messages under way, which a writer adds to chunk by chunk. Streams read them from the replicas. */
import type { Command, Reply } from '../contexts/index.ts';
import { ApiError } from '../base/errors.ts';
import type { ChunksRequest, DraftRequest } from '../ingest/index.ts';
import type { ClientName } from '../base/fair-queue.ts';
import type { Right } from '../base/rights.ts';
import type { Urgency } from '../replication/index.ts';
import { type Consistency, type ReadAnswer, accepted } from '../queries/index.ts';
import type { Written } from './write-window.ts';

interface DraftServiceOptions {
  readonly bytesMax: number;
  readonly openMax: number;
  /** Throws ApiError. */
  readonly propose: (command: Command, urgency: Urgency) => Promise<Reply>;
  /** For commands with content, which clients propose in turn. Throws ApiError. */
  readonly proposeInTurn: (command: Command, client: ClientName) => Promise<Reply>;
  /** Appends messages and ends the draft. Throws ApiError. */
  readonly append: (id: string, body: Buffer, options: { idempotencyKey: string | null; draft: string; client: ClientName; rights?: readonly Right[] }) => Promise<Written>;
  readonly read: (id: string, consistency: Consistency) => Promise<ReadAnswer>;
  /** A writer on a node learns of a stop by its next write, which this brings forward. */
  readonly notifyWriter: (draft: string) => void;
}

export class DraftService {
  private readonly options: DraftServiceOptions;

  constructor(options: DraftServiceOptions) {
    this.options = options;
  }

  /** Opens a draft. Repeated with the same id and settings, it returns the current offset. */
  async open(id: string, request: DraftRequest): Promise<{ body: string }> {
    const { bytesMax, openMax, propose } = this.options;
    const reply = await propose({ type: 'draft_open', context: id, ...request, bytesMax, openMax }, 'normal');
    if (!reply.ok && reply.code === 'draft_conflict') throw new ApiError('conflict', `The draft ${request.draft} is open with another ttl_seconds or metadata. Nothing was applied. Repeat the first settings, or use another id.`, { offset: reply.offset });
    const { offset } = accepted(id, 'draft', reply);
    return { body: `{"draft":${JSON.stringify(request.draft)},"offset":${offset}}\n` };
  }

  /** Adds chunks. `stop` in the answer: somebody asked for the end. */
  async add(id: string, draft: string, { offset, lines }: ChunksRequest, client: ClientName): Promise<{ offset: number; stop: boolean }> {
    const { offset: next, isStopped } = accepted(id, 'draft', await this.options.proposeInTurn({ type: 'draft_add', context: id, draft, offset, lines }, client));
    return { offset: next, stop: isStopped };
  }

  /** `body`: as of an append. */
  finish(id: string, draft: string, body: Buffer, options: { idempotencyKey: string | null; client: ClientName; rights?: readonly Right[] }): Promise<Written> {
    return this.options.append(id, body, { ...options, draft });
  }

  /** Asks the writer to stop. */
  async stop(id: string, draft: string): Promise<void> {
    accepted(id, 'draft', await this.options.propose({ type: 'draft_stop', context: id, draft }, 'essential'));
    this.options.notifyWriter(draft);
  }

  /** Ends the draft without a message; idempotent. */
  async remove(id: string, draft: string): Promise<void> {
    accepted(id, 'draft_end', await this.options.propose({ type: 'draft_end', context: id, draft, reason: 'deleted' }, 'essential'));
    this.options.notifyWriter(draft);
  }

  /** The open drafts, in the order of opening. */
  list(id: string, consistency: Consistency): Promise<ReadAnswer> {
    return this.options.read(id, consistency);
  }
}
