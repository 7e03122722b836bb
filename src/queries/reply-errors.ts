/** Refusals of the state machine as the documented API errors. */
import { contextLost } from '../../archiver/index.ts';
import { ERASURES_MAX, KEPT_MAX, quotedId, type ContextHeader, type DraftEnd, type Reply } from '../contexts/index.ts';
import { ApiError } from '../base/errors.ts';
import { timestamp } from './render.ts';

/** The files of a replica are rewritten within about this time. */
const ERASURES_RETRY_SECONDS = 10;

type Accepted<Type> = Extract<Reply, { readonly ok: true; readonly type: Type }>;

/** The reply to a command of this type. Throws ApiError if it was refused. */
export function accepted<Type extends Accepted<unknown>['type']>(id: string, type: Type, reply: Reply): Accepted<Type> {
  if (!reply.ok) throw replyError(id, reply);
  if (reply.type !== type) throw new Error(`a ${type} command was answered with ${reply.type}`);
  return reply as Accepted<Type>;
}

/** Gives no advice to create the context, because a PUT fails on an id that is taken. */
export function contextNotFound(id: string): ApiError {
  return new ApiError('context_not_found', `There is no context ${quotedId(id)}. It was erased, never created, or its fork or restore is unfinished.`);
}

/** For an id that is known to be unused. */
function contextNotCreated(id: string): ApiError {
  return new ApiError('context_not_found', `There is no context ${quotedId(id)}. Create it with PUT /v1/contexts/:id first.`);
}

/** For a reader who has found no visible context. An id with a header is taken. */
export function contextAbsent(id: string, header: ContextHeader | undefined): ApiError {
  return header === undefined ? contextNotCreated(id) : contextNotFound(id);
}

export function messageNotFound(lastSeq: number): ApiError {
  return new ApiError('message_not_found', `This context has no such message, or it was removed. Its newest seq is ${lastSeq}.`);
}

export function versionConflict(expected: number, found: number): ApiError {
  return new ApiError('conflict', `Context version changed (expected ${expected}, found ${found})`, { expected, found });
}

const ENDED: Readonly<Record<DraftEnd, string>> = {
  finished: 'finished: its messages are in the log',
  deleted: 'deleted',
  expired: 'expired: no chunk came within its ttl_seconds',
  stopped: 'stopped: somebody asked for its end, or changed or removed its question',
};

export function replyError(id: string, reply: Extract<Reply, { readonly ok: false }>): ApiError {
  switch (reply.code) {
    case 'context_not_found':
      return 'isTaken' in reply ? contextNotFound(id) : contextNotCreated(id);
    case 'context_exists':
      return new ApiError('context_exists', `There is a context ${quotedId(id)} already, or an unfinished fork or restore of it, which is discarded after an hour. Use another id.`);
    case 'context_tombstoned':
      return new ApiError('context_tombstoned', `Context ${quotedId(id)} was deleted. It can be read but not changed. POST /v1/contexts/:id/undelete makes it active again.`);
    case 'context_purged':
      return new ApiError('context_purged', `Context ${quotedId(id)} was erased, or has expired. Only an operator can bring it back, from a backup. Use another id.`);
    case 'context_lost':
      return contextLost(id);
    case 'erasures_pending':
      return new ApiError('overloaded', `${ERASURES_MAX} erasures in this context are under way. Nothing was applied; retry when they are complete.`, { outcome: 'not_applied' }, ERASURES_RETRY_SECONDS);
    case 'idempotency_conflict':
      return new ApiError('idempotency_conflict', 'This Idempotency-Key was used with another request. Use a new key for each write.');
    case 'others_messages':
      return new ApiError('conflict', "This call would remove another person's messages. Nothing was applied. Send only the new message.");
    case 'conflict':
      return versionConflict(reply.expected, reply.found);
    case 'revision_conflict':
      return new ApiError('conflict', `Context configuration changed (expected revision ${reply.expected}, found ${reply.found})`, { expected: reply.expected, found: reply.found });
    case 'invalid_keep_from_seq':
      return new ApiError('invalid_request', `keep_from_seq must be between ${reply.firstSeq} and ${reply.lastSeq + 1} (last_seq + 1): a replacement can keep at most ${KEPT_MAX} messages.`, { path: 'keep_from_seq' });
    case 'message_exists':
      return new ApiError('message_exists', reply.seq === 0 ? `Two messages of this request have the id ${reply.id}.` : `Message ${reply.seq} has the id ${reply.id} already. Use another id. An append with "upsert": true replaces the message.`, { seq: reply.seq });
    case 'message_not_found':
      return messageNotFound(reply.lastSeq);
    case 'too_many_directives':
      return new ApiError('invalid_request', `The window has more than ${reply.max} messages that change tools or settings, and no cut may drop them. Nothing was applied. Compact the context with one message for their combined effect, or remove some of them.`);
    case 'message_full':
      return new ApiError('payload_too_large', `With this metadata the message would exceed ${reply.bytesMax} bytes, the limit of FASTPACA_MAX_MESSAGE_BYTES. Nothing was applied.`, { path: 'metadata' });
    case 'image_needed':
    case 'rows_needed':
      return new ApiError('archive_unavailable', 'This change needs messages that only the archive has, and they could not be restored in time. Nothing was applied. Retry.', { outcome: 'not_applied' });
    case 'claim_held': {
      const until = timestamp(reply.expiresAt);
      return new ApiError('claim_held', `Another worker is compacting this context. Its claim expires at ${until}. Retry then.`, { expires_at: until });
    }
    case 'claim_lost':
      return new ApiError('conflict', `This claim is no longer valid: it was used, released or replaced by another one. Nothing was applied. Claim again and read the window again (its version is now ${reply.version}).`, { found: reply.version });
    case 'version_not_kept':
      return new ApiError('invalid_request', `The window of this version is not available. This context has versions ${reply.from} to ${reply.version}.`, { path: 'version' });
    case 'attachment_missing':
      return new ApiError('raft_unavailable', 'Erasures deleted files of this write repeatedly before it was applied. Nothing was applied. Retry.', { outcome: 'not_applied' });
    case 'draft_not_found':
      return new ApiError('draft_not_found', `Context ${quotedId(id)} has no such draft. It was never opened, ended more than a minute ago, or was erased. GET …/drafts lists the open ones.`);
    case 'draft_ended':
      return new ApiError('draft_ended', `This draft is ${ENDED[reply.reason]}. Nothing was applied.${reply.reason === 'finished' ? '' : ' Open another draft.'}`, { reason: reply.reason, ...(reply.seq === 0 ? {} : { seq: reply.seq }) });
    case 'draft_conflict':
      return new ApiError('conflict', `This draft has ${reply.offset} chunks. Nothing was applied. Continue at offset ${reply.offset}, unless another writer is at work.`, { offset: reply.offset });
    case 'draft_full':
      return new ApiError('payload_too_large', `The draft would exceed ${reply.bytesMax} bytes, the limit of FASTPACA_MAX_DRAFT_BYTES. Nothing was applied. Finish it, and open another one for the rest.`, { path: 'chunks' });
    case 'too_many_drafts':
      return new ApiError('overloaded', reply.open === 0
        ? 'Too many drafts of this context ended within the last minute. Nothing was applied. Retry later.'
        : `This context has ${reply.open} open drafts, the limit of FASTPACA_MAX_DRAFTS. Nothing was applied. Finish or delete one.`);
    case 'call_answered':
      return new ApiError('idempotency_conflict', 'The call with this Idempotency-Key was answered, and its answer has been removed since. Nothing was applied. Use a new key for a new call.');
    case 'retry_erased':
      return new ApiError('idempotency_conflict', 'This context was emptied or restored since the first attempt of this write, which may have been erased with it. Nothing was applied. Make a new write if the messages should be stored again.');
    case 'call_erased':
      return new ApiError('draft_ended', 'Messages of this conversation were erased since this call or its first attempt arrived. Nothing was applied. Make a new call, with a new Idempotency-Key if it has one.', { reason: 'erased' });
    case 'write_fenced':
      return new ApiError('conflict', 'This write began before an erasure that covers its user or its context. Nothing was applied. Make a new write only if its content should be stored after all.', { reason: 'erased' });
    case 'model_mismatch':
      return new ApiError('raft_unavailable', 'The model of this context changed repeatedly while the tokens were counted. Nothing was applied. Retry.', { outcome: 'not_applied' });
    case 'invalid_command':
      throw new Error('the state machine refused a command that was validated before');
  }
}

/** The error of a step before the write itself. `message` replaces one that says that the write may have been applied. */
export function notApplied(error: unknown, message = 'A step before the write failed. Nothing was applied. Retry.'): unknown {
  if (!(error instanceof ApiError) || error.status !== 503) return error;
  return new ApiError(error.code, error.fields['outcome'] === 'unknown' ? message : error.message, { outcome: 'not_applied' }, error.retryAfterSeconds ?? undefined);
}
