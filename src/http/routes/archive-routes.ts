/** Calls of `fastpaca archive`: the state of the archive, its comparison with the nodes, and the remedies. */
import { GROUP_COUNT } from '../../base/constants.ts';
import { closed, invalid } from '../../base/validation.ts';
import { plainId, tenantOf } from '../../contexts/index.ts';
import {
  operation,
  refuseBody,
  type Api,
  type ApiRouteDeps,
  type ArchiveCursor,
  type ArchivePage,
} from '../operation.ts';
import { ref } from './schemas.ts';

const OPERATORS = { on: 'cluster', rights: ['admin'] } as const;
const PAGED = {
  cursor: { type: 'string', description: '`next_cursor` of the answer before.' },
} as const;
const PAGE_ERRORS = ['conflict', 'archive_unavailable', 'raft_unavailable'] as const;
const CHANGE_ERRORS = [...PAGE_ERRORS, 'timeout'] as const;

export function mountArchiveRoutes(api: Api, { recovery, sender }: ApiRouteDeps): void {
  const getArchive = operation({
    call: { name: 'getArchive', ...OPERATORS },
    tag: 'cluster',
    summary: 'Whether the archive matches the nodes',
    success: { 200: ref('ArchiveStatus') },
  });
  api.get('/cluster/archive', { schema: getArchive }, async (_request, reply) =>
    sender.sendValue(reply, 200, await recovery.status()),
  );

  const listLosses = operation({
    call: { name: 'listArchiveLosses', ...OPERATORS },
    tag: 'cluster',
    summary: 'Contexts whose only copy the archive lacks',
    description: 'A page may be empty and still have a `next_cursor`.',
    query: PAGED,
    success: { 200: ref('ArchiveSurvey') },
    errors: PAGE_ERRORS,
  });
  api.get('/cluster/archive/losses', { schema: listLosses }, async ({ query }, reply) =>
    sender.sendValue(reply, 200, render(await recovery.losses(cursorOf(query.cursor)))),
  );

  const countSurplus = operation({
    call: { name: 'countArchiveSurplus', ...OPERATORS },
    tag: 'cluster',
    summary: 'Rows of the archive that an adoption would delete',
    description: 'Add up the pages. `lost` has the contexts whose id another context has there.',
    query: PAGED,
    success: { 200: ref('ArchiveSurvey') },
    errors: PAGE_ERRORS,
  });
  api.get('/cluster/archive/surplus', { schema: countSurplus }, async ({ query }, reply) => {
    const page = await recovery.surplus(cursorOf(query.cursor));
    return sender.sendValue(reply, 200, { ...render(page), surplus: page.surplus });
  });

  const adoptArchive = operation({
    call: { name: 'adoptArchive', ...OPERATORS },
    tag: 'cluster',
    summary: 'Make this database the archive, as it is',
    description:
      'The nodes delete its surplus, write what it lacks, and give up what is lost. They are done when the state is `ok`.',
    success: { 202: ref('ArchiveStatus') },
    errors: CHANGE_ERRORS,
  });
  api.post('/cluster/archive/adopt', { schema: adoptArchive }, async (request, reply) => {
    refuseBody(request);
    await recovery.adopt();
    return sender.sendValue(reply, 202, await recovery.status());
  });

  const detachArchive = operation({
    call: { name: 'detachArchive', ...OPERATORS },
    tag: 'cluster',
    summary: 'Give up the archive, and all that only it had',
    description: 'The archiver must be off on all nodes. Repeat it until `next_cursor` is null.',
    query: PAGED,
    success: { 200: closed({ next_cursor: { type: ['string', 'null'] } }) },
    errors: CHANGE_ERRORS,
  });
  api.post('/cluster/archive/detach', { schema: detachArchive }, async (request, reply) => {
    refuseBody(request);
    const { next } = await recovery.detach(cursorOf(request.query.cursor));
    return sender.sendValue(reply, 200, { next_cursor: next && encodeCursor(next) });
  });
}

function render({ lost, next }: ArchivePage): object {
  return {
    lost: lost.map(({ context, messages, isRecoverable, withheld = 0, files = 0, ...lacks }) => ({
      id: plainId(context),
      tenant: tenantOf(context) || null,
      lost_messages: messages,
      recoverable: isRecoverable,
      ...(withheld > 0 && { withheld_messages: withheld }),
      ...(files > 0 && { lost_files: files }),
      ...(lacks.mayLackEdits === true && { lost_edits: true }),
      ...(lacks.lacksSummary === true && { lost_summary: true }),
    })),
    next_cursor: next && encodeCursor(next),
  };
}

function encodeCursor({ group, after }: ArchiveCursor): string {
  return `${group}.${Buffer.from(after).toString('base64url')}`;
}

function cursorOf(text: string | null): ArchiveCursor {
  if (text === null) return { group: 0, after: '' };
  const [, group, id = ''] = /^(\d{1,3})\.([\w-]*)$/.exec(text) ?? [];
  const cursor = { group: Number(group), after: Buffer.from(id, 'base64url').toString() };
  if (cursor.group < GROUP_COUNT && !cursor.after.includes('\0')) return cursor;
  throw invalid('cursor', 'The cursor is not valid. Send `next_cursor` of the answer before.');
}
