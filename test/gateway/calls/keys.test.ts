/** The store's key never reaches the upstream, and the upstream's key never reaches the caller. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { event, json, type Script } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { startGateway, UPSTREAM_KEY, user } from './setup.ts';

const KEY = 'a-key-of-thirty-two-characters-or-more';
/** Some programs repeat their key in headers that the gateway passes on. */
const HEADERS = { authorization: `Bearer ${KEY}`, 'x-api-key': KEY, 'x-title': KEY };
const BODIES = {
  'chat/completions': { messages: [user('Q')] },
  responses: { input: 'Q' },
  messages: { messages: [user('Q')], max_tokens: 100 },
};
const env = { FASTPACA_API_KEY: KEY };
const keyed = await startGateway({ env });
const keyless = await startGateway({ env, hasKey: false });
const open = await startGateway();
const openKeyless = await startGateway({ hasKey: false });

const failure = { type: 'error', error: { message: `No credit for ${UPSTREAM_KEY}.` } };
const failInStream: Script = (seen) => {
  event(seen, failure);
  seen.out.end();
};
const FAILURES: readonly { stream: boolean; script: Script }[] = [
  { stream: false, script: (seen) => json(seen, failure, 400) },
  { stream: false, script: (seen) => json(seen, failure) },
  { stream: true, script: failInStream },
];

test("an open node passes a program's key and account only if it has no key of its own", async () => {
  const own = { authorization: 'Bearer own', 'x-api-key': 'own', 'openai-project': 'own' };
  for (const hasKey of [true, false]) {
    const { url, model } = hasKey ? open : openKeyless;
    await call(`${url}/v1/chat/completions`, 'POST', { model: 'm', messages: [user('Q')] }, own);
    const { headers } = model.seen.at(-1) ?? assert.fail('the model got no call');
    assert.deepEqual(
      Object.keys(own).map((name) => headers[name]),
      hasKey ? [`Bearer ${UPSTREAM_KEY}`, undefined, undefined] : Object.values(own),
    );
  }
});

for (const base of ['/v1', '/v1/contexts/keys/v1', '/v1/apps/keys/v1']) {
  for (const [api, body] of Object.entries(BODIES)) {
    const post = (url: string, stream: boolean) =>
      call(`${url}${base}/${api}?key=${KEY}`, 'POST', { model: 'm', ...body, stream }, HEADERS);

    test(`${base}/${api} hides the store's key from an upstream with or without a key`, async () => {
      for (const { url, model } of [keyed, keyless]) {
        assert.equal((await post(url, false)).status, 200);
        const seen = model.seen.splice(0).at(-1) ?? assert.fail('the model got no call');
        assert.doesNotMatch(JSON.stringify([seen.url, seen.headers, seen.text]), new RegExp(KEY));
      }
    });

    test(`${base}/${api} masks the upstream's key in its errors`, async () => {
      for (const { stream, script } of FAILURES) {
        keyed.model.next.push(script);
        const { text } = await post(keyed.url, stream);
        assert.match(text, /No credit for \*\*\*\./);
        assert.doesNotMatch(text, new RegExp(UPSTREAM_KEY));
      }
    });
  }
}
