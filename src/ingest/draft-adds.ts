/** The request body that adds chunks to several drafts. */
import { checkDraftId, CHUNKS_BODY, linesOf, type ChunksRequest } from './drafts.ts';
import { closed } from '../base/validation.ts';
import { JsonScanner, parseFields } from './scanner.ts';

const ADDS_MAX = 256;
export const ADDS_BODY_BYTES_MAX = 1024 * 1024;
/** The list and its element: a chunk may nest as deeply as in a call of its own. */
const OUTER_LEVELS = 2;
const CHUNKS = ['chunks'];

export interface DraftAdd extends ChunksRequest {
  /** As the client sent it: unchecked, and without its tenant. */
  readonly context: string;
  readonly draft: string;
}

const ADD = closed({
  context: { type: 'string', minLength: 1, description: 'Context id.' },
  draft: { type: 'string', minLength: 1, description: 'Draft id.' },
  ...CHUNKS_BODY.properties,
});

export const ADDS_BODY = {
  ...closed({ adds: { type: 'array', minItems: 1, maxItems: ADDS_MAX, items: ADD } }),
  examples: [{ adds: [{ context: 'chat-1', draft: 'answer-17', ...CHUNKS_BODY.examples[0] }] }],
} as const;

/** Throws ApiError: invalid_json, invalid_request, payload_too_large (nesting). */
export function parseAdds(body: Buffer, { depthMax }: { readonly depthMax: number }): DraftAdd[] {
  const { fields, texts } = parseFields(body, ADDS_BODY, depthMax + OUTER_LEVELS);
  const scanner = new JsonScanner(texts.get('adds') ?? body, Infinity);
  scanner.open();
  return fields.adds.map(({ context, draft, offset }, i) => {
    scanner.nextElement();
    const lines = linesOf(chunksOfAdd(scanner));
    return { context, draft: checkDraftId(draft, `adds[${i}].draft`), offset, lines };
  });
}

/** Of a repeated field the last counts, as it did in the validation. */
function chunksOfAdd(scanner: JsonScanner): Buffer {
  let chunks: Buffer = Buffer.alloc(0);
  for (scanner.open(); scanner.nextMember();) {
    if (scanner.keyIn(CHUNKS) === 0) chunks = scanner.readValue();
    else scanner.skipValue();
  }
  return chunks;
}
