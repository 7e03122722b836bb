/** Takes the upstream's key out of an error in a body that is passed on piece by piece. */
import { pipeline, Transform } from 'node:stream';
import { withReaders, type UpstreamAnswer } from '../../models/index.ts';

/** Within a JSON string its quotes would be escaped, so no text of a model matches. */
const ERROR = /"error"(?!\s*:\s*null)/;
const OVERLAP = '"error"'.length - 1;

/** Bytes pass at once until an error begins. From then on they pass as whole lines, masked. */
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
  // An error reaches the reader of the masked body.
  pipeline(answer.body, masking, () => undefined);
  return { ...answer, body: withReaders(masking) };
}
