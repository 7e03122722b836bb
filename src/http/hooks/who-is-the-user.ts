/**
 * The person behind a write. A person's JWT or token cannot store text under another user, whose
 * recall would show it to a model.
 */
import { isUtf8 } from 'node:buffer';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { Grant } from '../../access/index.ts';
import { asObject } from '../../base/json.ts';
import { invalid, shorten } from '../../base/validation.ts';
import { PERSON_LENGTH_MAX, ROOT_FIELD, USER_FIELD } from '../../contexts/index.ts';
import { SOUGHT_FIELD, STRAY_FIELD } from '../../contexts/index.ts';
import { onlyField, parseFields } from '../../ingest/index.ts';
import type { Requester } from '../../service/index.ts';
import { checking } from './guards.ts';
import { assertContext, forbidden } from './rights.ts';

/** The calls whose body has a context's `metadata`. Others that create one have it in `create`. */
const WITH_METADATA = [
  'putContext',
  'patchMetadata',
  'forkContext',
  'createConversation',
  'updateConversation',
];

export const USER_HEADER = {
  'Fastpaca-User': {
    type: 'string',
    maxLength: PERSON_LENGTH_MAX,
    description:
      "The user who becomes the `author` of the messages. Not needed with a person's JWT or token. After `UTF-8''`, the id is percent-encoded.",
  },
} as const;
/**
 * The prefix of a percent-encoded header value (RFC 8187). Bun sends only ASCII headers unchanged.
 */
const ENCODED = "UTF-8''";
export const RETRY_AGE = /^[0-9]{1,12}$/;

/**
 * The sender of a write. `named`: the user that the body names. Throws ApiError: invalid_request,
 * forbidden.
 */
export function requesterOf(request: FastifyRequest, named = ''): Requester {
  const inHeader = headerOf(request, 'fastpaca-user');
  if (inHeader !== '') assertUser(request.grant, inHeader);
  const person = request.grant.user ?? (inHeader || named);
  // Filters cannot match a longer id, so an erasure of that user would find nothing.
  if (person.length > PERSON_LENGTH_MAX)
    throw invalid(
      'user_id',
      `The user_id of this call has more than ${PERSON_LENGTH_MAX} characters.`,
    );
  request.auditedUser = person;
  const age = retryAgeOf(request);
  const sentAt = request.arrivedAt - (age ?? 0);
  const { socket } = request;
  const hasLeft = (): boolean => socket.destroyed;
  const isPerson = request.grant.user !== undefined;
  return { person, isPerson, sentAt, hasLeft, ...(age !== undefined && { isRetry: true }) };
}

/** Milliseconds since the client's first attempt. Throws ApiError invalid_request. */
export function retryAgeOf({ headers }: FastifyRequest): number | undefined {
  const age = headers['fastpaca-retry-age'];
  if (age === undefined) return undefined;
  if (RETRY_AGE.test(String(age))) return Number(age);
  throw invalid(
    'Fastpaca-Retry-Age',
    'Fastpaca-Retry-Age must be a whole number of milliseconds, sent once.',
  );
}

/**
 * A header's text; '' if absent. Node reads headers as Latin-1, which fetch sends, but other
 * clients send UTF-8.
 */
export function headerOf({ headers }: Pick<FastifyRequest, 'headers'>, name: string): string {
  const text = String(headers[name] ?? '');
  if (text === '') return text;
  if (name === 'fastpaca-user' && text.startsWith(ENCODED)) return decodeUser(text);
  const bytes = Buffer.from(text, 'latin1');
  return isUtf8(bytes) ? bytes.toString() : text;
}

/** Throws ApiError invalid_request. */
function decodeUser(text: string): string {
  try {
    const user = decodeURIComponent(text.slice(ENCODED.length));
    if (/^[ -~\u0080-\uffff]+$/.test(user)) return user;
  } catch {
    // Refused below.
  }
  throw invalid(
    'Fastpaca-User',
    `After ${ENCODED}, Fastpaca-User must be percent-encoded UTF-8 without control characters.`,
  );
}

/** Throws ApiError forbidden. */
function assertUser(grant: Grant, user: string): void {
  if (grant.user === undefined || grant.user === user) return;
  const [own, other] = [grant.user, user].map((id) => JSON.stringify(shorten(id)));
  const source = grant.via === 'jwt' ? 'FASTPACA_JWT_USER' : 'its subject';
  throw forbidden(grant, `is of the user ${own}, by ${source}, so it cannot store under ${other}`);
}

export function keepToOwnUser(api: FastifyInstance, depthMax: number): void {
  function check({ grant, call, body }: FastifyRequest): void {
    const isLimited = grant.user !== undefined || !grant.contexts.includes('*');
    if (!isLimited || !Buffer.isBuffer(body)) return;
    const hasMetadata = WITH_METADATA.includes(call.name);
    if (!hasMetadata && call.creates === undefined) return;
    // Nearly all appends end here, unparsed.
    if (
      ![USER_FIELD, ROOT_FIELD, STRAY_FIELD, SOUGHT_FIELD, '\\u00'].some((text) =>
        body.includes(text),
      )
    )
      return;
    // The call itself refuses a repeated field.
    const field = onlyField(body, hasMetadata ? 'metadata' : 'create', depthMax);
    const fields = asObject(parseFields(field, { type: 'object' }, depthMax).fields);
    const settings = hasMetadata ? fields : asObject(fields['create']);
    const metadata = asObject(settings['metadata']);
    const { [USER_FIELD]: user, [ROOT_FIELD]: root } = metadata;
    // A stray's fields could link this context to any family (src/families/strays.ts).
    const stray = [STRAY_FIELD, SOUGHT_FIELD].find((field) => metadata[field] != null);
    if (stray !== undefined) throw forbidden(grant, `is limited, so it cannot set ${stray}`);
    // The erasure of this context's family would take the root along.
    if (typeof root === 'string') assertContext(grant, root);
    if (user != null) assertUser(grant, typeof user === 'string' ? user : JSON.stringify(user));
  }
  api.addHook('preHandler', checking(check));
}
