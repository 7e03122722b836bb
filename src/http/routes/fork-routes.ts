/** The call that copies a context into a new one. */
import { storedId } from '../../contexts/index.ts';
import { FORK_BODY, parseFork } from '../../ingest/index.ts';
import { assertContext } from '../hooks/rights.ts';
import { requesterOf, USER_HEADER } from '../hooks/who-is-the-user.ts';
import { bodyOf, operation, smallBody, type Api, type ApiRouteDeps } from '../operation.ts';
import { CONTEXT, ref, WRITE_ERRORS } from './schemas.ts';

export function mountForkRoutes(api: Api, deps: ApiRouteDeps): void {
  const { store, sender, config, clientOf } = deps;
  const forkContext = operation({
    call: { name: 'forkContext', rights: ['read', 'write'], lane: 'long', creates: 'another' },
    summary: 'Copy a context into a new one',
    description: 'The new context has the messages, settings and window that the source had at at_seq. It appears complete or not at all. A repeated call returns the same context.',
    params: CONTEXT,
    headers: USER_HEADER,
    body: FORK_BODY,
    success: { 201: ref('Context') },
    errors: [...WRITE_ERRORS.filter((code) => code !== 'context_tombstoned'), 'context_exists', 'message_not_found', 'archive_unavailable'],
  });
  api.post('/contexts/:id/fork', { schema: forkContext, ...smallBody(deps) }, async (request, reply) => {
    const fork = parseFork(bodyOf(request), config);
    request.audited = { to: fork.id };
    assertContext(request.grant, fork.id);
    const { body } = await store.fork(request.params.id, { ...fork, id: storedId(request.grant.tenant, fork.id) }, () => clientOf(request), requesterOf(request));
    return sender.send(reply, 201, body);
  });
}
