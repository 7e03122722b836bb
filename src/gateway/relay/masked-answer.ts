/**
 * Masks the upstream's API key in errors within a response body that is streamed to the program.
 */
import { pipeline, Transform } from 'node:stream';
import { withReaders, type UpstreamAnswer } from '../../models/index.ts';

/**
 * Matches an `"error"` member that is not null. The model's own text cannot match, because quotes
 * are escaped inside a JSON string.
 */
const ERROR = /"error"(?!\s*:\s*null)/;
const OVERLAP = '"error"'.length - 1;

/**
 * Bytes pass through unchanged until an error appears. From then on they are buffered into whole
 * lines and masked, so that a key split across two chunks is still found.
 */
export function maskedAnswer(answer: UpstreamAnswer): UpstreamAnswer {
  const mask = (text: string): Buffer => Buffer.from(answer.withoutSecrets(text), 'latin1');
  let hasError = false;
  let passedEnd = '';
  let held = '';
  const masking = new Transform({
    transform(bytes: Buffer, _encoding, done) {
      const text = bytes.toString('latin1');
      hasError ||= ERROR.test(passedEnd + text);
      if (!hasError) {
        passedEnd = (passedEnd + text).slice(-OVERLAP);
        return done(null, bytes);
      }
      const end = text.lastIndexOf('\n') + 1;
      if (end > 0) this.push(mask(held + text.slice(0, end)));
      held = end > 0 ? text.slice(end) : held + text;
      done();
    },
    flush: (done) => done(null, mask(held)),
  });
  // The callback can ignore a stream error: `pipeline` destroys `masking` with it, so the reader of
  // the masked body gets it.
  pipeline(answer.body, masking, () => undefined);
  return { ...answer, body: withReaders(masking) };
}
