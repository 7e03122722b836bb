/** The request for a stream's usage, and the second try without it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { chatCompletions } from '../../../src/gateway/protocols/chat-completions.ts';
import { Sender } from '../../../src/gateway/send/sender.ts';
import { readRefusal } from '../../../src/models/refusal.ts';
import { madeRequest, sentFields } from '../turns/made-request.ts';

interface Try {
  readonly status?: number;
  readonly words?: string;
  readonly model?: string;
  readonly isDropped?: boolean;
  readonly mayBeRefusedUnnamed?: boolean;
}

/** Resolves to the attempts of the last call: `usage` asks for it, and `plain` does not. */
async function attemptsOf(calls: readonly Try[]): Promise<string> {
  const upstream = { open: null as unknown };
  const sender = new Sender(upstream as never);
  let attempts: string[] = [];
  for (const { status = 200, words = '', model = 'm', isDropped, mayBeRefusedUnnamed } of calls) {
    attempts = [];
    upstream.open = async (_path: string, sent: { body: { pieces: Buffer[] } }) => {
      const fields = sentFields(sent.body.pieces);
      if (fields.messages === undefined || fields.store !== false) attempts.push('damaged');
      attempts.push('stream_options' in fields ? 'usage' : 'plain');
      if (isDropped) body.drop();
      return { status, error: status === 200 ? null : { refusal: readRefusal(status, words) } };
    };
    const body = madeRequest({ model, messages: [] });
    await sender.send({ body } as never, {
      path: '/chat/completions',
      vendor: chatCompletions,
      changes: { store: false },
      usageRequest: { stream_options: {} },
      ...(mayBeRefusedUnnamed && { mayBeRefusedUnnamed }),
      signal: new AbortController().signal,
    });
  }
  return attempts.join(' ');
}

const NAMED = { status: 400, words: 'Unknown: stream_options' };
const DROPPED = { ...NAMED, isDropped: true };
const UNNAMED = { status: 400, mayBeRefusedUnnamed: true };

// prettier-ignore
const CASES: [name: string, calls: Try[], attempts: string][] = [
  ['a large request that is accepted', [{ isDropped: true }], 'usage'],
  ['a refusal that names the member', [{}, NAMED], 'usage plain'],
  ['a refusal that names another', [{ status: 400, words: 'Use max_completion_tokens' }], 'usage'],
  ['a refusal that names none', [{ status: 400 }], 'usage'],
  ['such a refusal where it may be of the member', [UNNAMED], 'usage plain'],
  ['the same with status 422', [{ ...UNNAMED, status: 422 }], 'usage plain'],
  ['the same with status 404', [{ ...UNNAMED, status: 404 }], 'usage'],
  ['the same for too long a prompt', [{ ...UNNAMED, words: 'prompt is too long' }], 'usage'],
  ['the same once the model has accepted the member', [{}, UNNAMED], 'usage'],
  ['the same once another model has', [{ model: 'other' }, UNNAMED], 'usage plain'],
  ['the same after an outage', [{ status: 503 }, UNNAMED], 'usage plain'],
  ['a large request that was dropped', [{}, DROPPED], 'usage'],
];

for (const [name, calls, attempts] of CASES)
  test(`the attempts for ${name}`, async () => assert.equal(await attemptsOf(calls), attempts));
