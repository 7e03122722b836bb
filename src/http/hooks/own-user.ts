/** Keeps a person's JWT from storing text under another user, whose recall would show it to a model. */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { Grant } from '../../access/index.ts';
import { asObject } from '../../base/json.ts';
import { shorten } from '../../base/validation.ts';
import { parseFields } from '../../ingest/index.ts';
import { checking } from './guards.ts';
import { forbidden } from './rights.ts';

/** Their body has a context's `metadata`. Other calls that create a context have it in `create`. */
const WITH_METADATA = [
  'putContext',
  'patchMetadata',
  'forkContext',
  'createConversation',
  'updateConversation',
];

/** Throws ApiError forbidden. */
export function assertUser(grant: Grant, user: string): void {
  if (grant.user === undefined || grant.user === user) return;
  const [own, other] = [grant.user, user].map((id) => JSON.stringify(shorten(id)));
  throw forbidden(
    grant,
    `is of the user ${own}, by FASTPACA_JWT_USER, so it cannot store under ${other}`,
  );
}

export function keepToOwnUser(api: FastifyInstance, depthMax: number): void {
  function check({ grant, call, body }: FastifyRequest): void {
    if (grant.user === undefined || !Buffer.isBuffer(body)) return;
    const hasMetadata = WITH_METADATA.includes(call.name);
    if (!hasMetadata && call.creates === undefined) return;
    // Nearly all appends end here, unparsed.
    if (!body.includes('user_id') && !body.includes('\\u00')) return;
    const fields = asObject(parseFields(body, { type: 'object' }, depthMax).fields);
    const settings = hasMetadata ? fields : asObject(fields['create']);
    const user = asObject(settings['metadata'])['user_id'];
    if (user != null) assertUser(grant, typeof user === 'string' ? user : JSON.stringify(user));
  }
  api.addHook('preHandler', checking(check));
}
