/** The `author` that a client gives a new message. It stands in for the header `Fastpaca-User`. */
import { ApiError } from '../base/errors.ts';
import type { JsonObject } from '../base/json.ts';
import { invalid, shorten } from '../base/validation.ts';
import { PERSON_LENGTH_MAX } from '../contexts/index.ts';

export interface GivenAuthor {
  /** As it was sent, and not yet validated. */
  readonly value: unknown;
  /** The message has a `seq`, so it was read from the store and is sent back. */
  readonly isReadBack: boolean;
}

export interface Sender {
  /** The person whom the request names; '' for nobody. */
  readonly person: string;
  /** The credential is that person's own, so it can name nobody else. */
  readonly isPerson: boolean;
  readonly isImport: boolean;
}

export function givenAuthor({ author, seq }: JsonObject): GivenAuthor | undefined {
  if ((author ?? '') === '') return undefined;
  return { value: author, isReadBack: (seq ?? null) !== null };
}

/** The author of a new message; '' for none. Throws ApiError: invalid_request, forbidden. */
export function authorOf(
  { given, path }: { readonly given?: GivenAuthor | undefined; readonly path: string },
  { person, isPerson, isImport }: Sender,
): string {
  if (given === undefined) return person;
  if (given.isReadBack && (person !== '' || !isImport)) return person;
  const { value } = given;
  const isId = typeof value === 'string' && value.length <= PERSON_LENGTH_MAX;
  // An import keeps ids that no header could carry.
  if (!isId || (!isImport && /\p{Cc}|\p{Surrogate}/u.test(value))) {
    const rule = `a string of at most ${PERSON_LENGTH_MAX} characters, without control characters`;
    throw invalid(`${path}.author`, `author must be ${rule}.`);
  }
  if (!isPerson || value === person) return value;
  const [own, other] = [person, value].map((id) => JSON.stringify(shorten(id)));
  throw new ApiError(
    'forbidden',
    `This token is of the user ${own}, so it cannot store under ${other}. Leave author out.`,
    { path: `${path}.author` },
  );
}
