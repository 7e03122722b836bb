/** Erases a person from a store in memory, by the steps that a node takes. */
import assert from 'node:assert/strict';
import { seqsOf } from '../../../src/base/seq-ranges.ts';
import { decodeTerm, erasedSeqs, leftoversTerm } from '../../../src/contexts/index.ts';
import type { AuthoredQuery, Command } from '../../../src/contexts/index.ts';
import { authoredAnswer } from '../../../src/reads/share-of-person.ts';
import { People } from '../../../src/service/people.ts';
import type { Store } from './people.ts';

export function peopleOf(store: Store): People {
  const read = async (id: string, { query }: { query: AuthoredQuery }) => {
    const header = store.header(id) ?? assert.fail();
    const answer = authoredAnswer({ rows: store, id, header, config: store.configOf(id) }, query);
    return { body: Buffer.from(JSON.stringify(answer)) };
  };
  return new People({
    reads: { read } as never,
    router: { propose: () => assert.fail(), hasFormat: () => true },
    propose: async (command) => store.run(command, ++store.now).reply,
  });
}

export function isNamed(store: Store, person: string, context = 'c'): boolean {
  const row = decodeTerm(store.get('metadata', leftoversTerm('', person), ''));
  return row?.contexts?.includes(context) === true;
}

/** Such as `1,2, named`: the erased messages, and whether the context is among her leftovers. */
export async function erase(store: Store, person = 'ada', context = 'c'): Promise<string> {
  const erasure = { person, updatedBefore: null, deadline: Number.POSITIVE_INFINITY };
  const result = await peopleOf(store).erase(context, erasure);
  if (result !== 'redacted') return result;
  assert.equal(store.isIndexed(person, context), false);
  assert.doesNotMatch(JSON.stringify(store.configOf(context).ownership), new RegExp(person));
  const seqs = seqsOf(erasedSeqs(store, context)).join() || 'nothing';
  return isNamed(store, person, context) ? `${seqs}, named` : seqs;
}

export function after(store: Store, person: string, command: Command): Store {
  assert.equal(store.send(person, command), 'ok');
  return store;
}
