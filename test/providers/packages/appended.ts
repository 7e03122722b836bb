/** A store that takes its messages as the body of an append has them. */
import { parseAppend } from '../../../src/ingest/messages.ts';
import { estimate } from '../../../src/ingest/tokenizer/estimate.ts';
import { append, put } from '../../support/contexts-fixture.ts';
import { Store } from '../simulation/store.ts';

/** Counts one token for each character. Throws ApiError. */
export function add(store: Store, ...messages: readonly object[]): Store {
  const body = Buffer.from(JSON.stringify({ messages }));
  const parsed = parseAppend(body, { messageBytesMax: 1 << 20, depthMax: 64 });
  store.run(append(estimate(parsed.messages, (text) => text.length)));
  return store;
}

/** Each message is an append of its own. */
export function appended(messages: readonly object[], settings: Parameters<typeof put>[0] = {}) {
  const store = new Store();
  store.run(put({ tokenBudget: 100_000, ...settings }));
  return messages.reduce<Store>((all, message) => add(all, message), store);
}
