/** The two commands of a model call whose answer has marks. */
import type { CommandOf, Usage } from '../../../src/contexts/index.ts';
import { append, assistant, user } from '../../support/contexts-fixture.ts';

const REPORT: Usage = {
  version: 1,
  inputTokens: 0,
  outputTokens: 0,
  cachedTokens: 0,
  toolTokens: 0,
};

export function begin(context: string, version: number): CommandOf<'call_begin'> {
  return {
    type: 'call_begin',
    context,
    call: 'call',
    report: REPORT,
    ttlSeconds: 10,
    metadataText: Buffer.from('{}'),
    bytesMax: 1000,
    create: {},
    turn: {
      ifVersion: version,
      arrivalVersion: version,
      replaces: '',
      idempotency: null,
      put: null,
      edits: [],
      append: append([user()]),
      copies: [],
    },
  };
}

export function end(context: string, marks: readonly string[]): CommandOf<'call_end'> {
  const plain = { report: null, chunks: [], idempotency: null, takeBack: null };
  return {
    type: 'call_end',
    context,
    call: 'call',
    answer: append([assistant()]),
    marks,
    ...plain,
  };
}
