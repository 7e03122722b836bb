/**
 * Forks: reads the source in slices, all as of one version, and proposes each slice to the group of the new context. Readers find
 * that context after the last slice. A fork that was interrupted is continued by the next call with the same id.
 */
import { decodeCommand, familyFieldsOf, findReferences, namesIn, quotedId, ROOT_FIELD, rootIn, USER_FIELD, type Command, type ContextConfig, type CommandOf, type Origin, type Reply } from '../contexts/index.ts';
import { forkedWithDefaults, patchMetadataText, type AppDefaults, type ForkRequest } from '../ingest/index.ts';
import type { ClientName } from '../base/fair-queue.ts';
import { ApiError } from '../base/errors.ts';
import type { Attachments } from './attachments.ts';
import type { ContextReads } from '../reads/index.ts';
import { type CopyQuery, accepted, notApplied } from '../queries/index.ts';

/** A late piece of a file must not reach a fork that has had an erasure since. */
const UNTOUCHED = { incarnation: 0, erasedVersion: 0 };

interface ForkAccess {
  readonly reads: Pick<ContextReads, 'read'>;
  readonly propose: (command: Command) => Promise<Reply>;
  readonly attachments: Pick<Attachments, 'copy'>;
  readonly origin?: Origin | undefined;
  readonly appDefaults?: AppDefaults | undefined;
}

/** Resolves once readers find the new context. Throws ApiError context_exists, and those of reads and writes. */
export async function fork({ reads, propose, attachments, origin, appDefaults }: ForkAccess, source: string, { id, atSeq, metadata, isCopy }: ForkRequest, client: ClientName): Promise<void> {
  const cancel = async (error: unknown): Promise<never> => {
    const code = error instanceof ApiError ? error.code : null;
    if (code !== 'conflict' && code !== 'context_not_found') throw error;
    await propose({ type: 'cancel_copy', context: id });
    throw new ApiError(code, `Messages of context ${quotedId(source)} were erased during the copy. Nothing was copied. Fork again with another id.`);
  };
  const start: CopyQuery = { to: id, atSeq, version: null, fromSeq: 1, metadata, isCounted: true, carriesAskers: true, hasOwnership: origin !== undefined, ...(origin && { contributor: origin.person }) };
  for (let query = start; ; ) {
    const { body, mayHaveAttachments = false } = await reads.read(source, { verb: 'copy', query }, 'linearizable', client).catch((error: unknown) => {
      if (query.version === null) throw notApplied(error);
      return cancel(error);
    });
    const command = copyOf(body);
    const slice = mayHaveAttachments ? command : null;
    const hasReferences = slice !== null && findReferences(body).length > 0;
    const config = command.plan && (isCopy ? command.plan.config : withoutFamily(command.plan.config));
    const plan = command.plan && config && { ...command.plan, config: forkedWithDefaults(metadata === null ? withMaker(config, origin) : config, appDefaults) };
    // Readers must not find the new context before its attachments, so another command follows.
    const reply = await propose({ ...command, plan, origin, isLast: command.isLast && !hasReferences });
    // The unfinished fork had expired: it begins again.
    if (!reply.ok && reply.code === 'context_not_found') {
      query = start;
      continue;
    }
    const { forkedFrom, lastSeq, complete } = accepted(id, 'copy', reply);
    if (forkedFrom.id !== source || (atSeq !== null && forkedFrom.seq !== atSeq)) {
      throw new ApiError('context_exists', `Context ${quotedId(id)} is another fork: of ${quotedId(forkedFrom.id)} at seq ${forkedFrom.seq}. Use another id.`);
    }
    if (complete) return;
    // An earlier call began the copy, maybe from another version. It may have copied messages, but not their attachments.
    const isResumed = slice !== null && slice.plan !== null && slice.plan.forkedFrom.version !== forkedFrom.version;
    if (hasReferences && !isResumed) await attachments.copy(source, id, body, UNTOUCHED).catch(cancel);
    const copiedSeq = slice === null ? lastSeq : isResumed ? 0 : Math.min(lastSeq, slice.fromSeq + slice.rows.length - 1);
    query = { to: id, atSeq: forkedFrom.seq, version: forkedFrom.version, fromSeq: copiedSeq + 1, metadata: null, carriesAskers: true };
  }
}

/** A fork that a program asks for is independent: the erasure of its source's family leaves it. */
function withoutFamily(config: ContextConfig): ContextConfig {
  const names = Object.keys({ ...familyFieldsOf(config), ...(rootIn(config).root !== undefined && { [ROOT_FIELD]: true }) });
  if (names.length === 0) return config;
  return { ...config, metadataText: patchMetadataText(config.metadataText, Object.fromEntries(names.map((name) => [name, null]))) };
}

/** A `user_id` that the gateway has added would show one person's fork in another's listing and recall. */
function withMaker(config: ContextConfig, origin: Origin | undefined): ContextConfig {
  const { ownership, metadataText } = config;
  const isNamed = ownership === undefined || (ownership.basis === 'named' && ownership.owner !== '');
  if (isNamed || !origin?.person || ['', origin.person].includes(namesIn(metadataText).user)) return config;
  return { ...config, metadataText: patchMetadataText(metadataText, { [USER_FIELD]: origin.person }) };
}

function copyOf(body: Buffer): CommandOf<'copy'> {
  const command = decodeCommand(body);
  if (command?.type !== 'copy') throw new Error('a read for a fork answered something else');
  return command;
}
