/** The loop of `compactWith`: the server chooses each piece, and the application summarises it. */
import type { components } from './api.ts';
import { hasCode, type FastpacaError } from './errors.ts';
import type { Call, Transport } from './transport.ts';
import type { CompactWithOptions, SummarisePiece, SummaryPiece } from './types.ts';

type Answer = components['schemas']['Answers']['summarise'];
type Target = { readonly transport: Transport; readonly path: string; readonly claim: string };

/** Share of the claim's time that one piece may take. */
const SUMMARY_SHARE = 0.75;
const RELEASE_MS = 5000;
/** Ends a call while appends keep coming. The next call goes on from there. */
const PIECES_MAX = 100;
const FILES_WARNING =
  'fastpaca: compactWith passes files as base64, which can overflow a text prompt. ' +
  'Pass "shorten: true" for notes in their place, or "shorten: false" to keep them.';

export async function compactWith(
  { transport, path, claim }: Target,
  summarise: SummarisePiece,
  { signal, shorten, piece_tokens, keep_ratio = 0.3, ttl_seconds = 120 }: CompactWithOptions,
): Promise<boolean> {
  if (typeof summarise !== 'function') {
    throw new TypeError('compactWith needs a function that returns the summary of its messages.');
  }
  if (!(keep_ratio >= 0 && keep_ratio < 1)) {
    throw new RangeError(`keep_ratio is ${keep_ratio}. Pass a number from 0 to below 1.`);
  }
  if (!(ttl_seconds >= 1)) throw new RangeError(`ttl_seconds is ${ttl_seconds}. Pass 1 to 3600.`);
  const options = { shorten, piece_tokens, keep_ratio, ttl_seconds };
  const send = (fields: object, until: Call['signal']): Promise<Answer> =>
    transport.send({ method: 'POST', path, body: { ...options, ...fields }, signal: until });
  let answer = await send({ claim }, signal).catch((error) =>
    warnOfPolicy(transport.unnamed, error),
  );
  if (answer === null) return false;
  let hasChosen = shorten !== undefined;
  try {
    for (let count = 0; answer.piece !== null && count < PIECES_MAX; count++) {
      if (answer.has_files && !hasChosen) console.warn(FILES_WARNING);
      hasChosen ||= answer.has_files;
      const timeout = AbortSignal.timeout(ttl_seconds * 1000 * SUMMARY_SHARE);
      const stop = signal === undefined ? timeout : AbortSignal.any([signal, timeout]);
      const text: unknown = await summarise(pieceOf(answer), stop);
      // A model call that was aborted may return half a text.
      timeout.throwIfAborted();
      answer = await send({ piece: answer.piece, text: checkSummary(text) }, signal);
    }
    return answer.stored;
  } finally {
    // A piece that cannot be given back expires.
    const { piece } = answer;
    if (piece !== null) await send({ piece }, AbortSignal.timeout(RELEASE_MS)).catch(() => null);
  }
}

/** Hidden fields, because a third argument would fill an optional parameter of the function. */
function pieceOf({ messages, prompt, instructions, summary_tokens }: Answer): SummaryPiece {
  const fields = {
    prompt: { value: prompt },
    instructions: { value: instructions },
    summary_tokens: { value: summary_tokens },
  };
  return Object.defineProperties<unknown>(messages, fields) as SummaryPiece;
}

function checkSummary(summary: unknown): string {
  if (typeof summary === 'string' && summary.trim() !== '') return summary;
  const found = typeof summary === 'string' ? 'an empty text' : typeof summary;
  throw new TypeError(`summarise returned ${found}. Return the text of the summary.`);
}

/** Throws all other errors. */
function warnOfPolicy(transport: Transport, error: FastpacaError): null {
  if (!hasCode(error, 'invalid_request') || error.path !== 'policy') throw error;
  if (!transport.hasWarned) console.warn(`fastpaca: compactWith does nothing. ${error.message}`);
  transport.hasWarned = true;
  return null;
}
