/** Checks the meaning of stop reasons, and what the gateway does with an answer that has one. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { isRefusal } from '../../../src/gateway/protocols/openai.ts';
import { endingOf, type Ending } from '../../../src/models/index.ts';
import { endedBy, PROTOCOLS } from '../../gateway/protocols/endings.ts';

/** A row for each reason of a union, so that a new reason does not compile. */
export type Endings<Reason> = Readonly<Record<Reason & string, Ending>>;

export function describeEndings(name: string, endings: Endings<string>): void {
  describe(`the stop reasons of ${name}`, () => {
    for (const [reason, ending] of Object.entries(endings))
      it(`${reason}: ${ending}`, () => assertEnding(reason, ending));
  });
}

function assertEnding(reason: string, ending: Ending): void {
  assert.equal(endingOf(reason), ending);
  for (const protocol of PROTOCOLS) {
    const response = endedBy(protocol, reason);
    const answer = protocol.answerOf(response);
    assert.equal(answer === null, ending === 'discarded', 'is not stored');
    const isReplaced = answer !== null && isRefusal(answer);
    assert.equal(isReplaced, ending === 'refused' || ending === 'filtered', 'yields to a retry');
    const error = protocol.stopErrorOf(endedBy(protocol, reason, ''));
    assert.equal(error !== null, ending === 'overflow', 'leads to a cut');
    if (protocol.isPaused) assert.equal(protocol.isPaused(response), ending === 'paused');
  }
}
