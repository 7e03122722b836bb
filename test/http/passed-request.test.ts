/** The headers, query and path of a program's request that reach the upstream. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FastifyRequest } from 'fastify';
import type { Config } from '../../src/config/config.ts';
import {
  callerKeyOf,
  modelPathOf,
  passedParts,
} from '../../src/http/routes/passed-path-and-headers.ts';

const KEY = 'the-key-of-the-store';
const END_USER = 'x-litellm-end-user-id';

function passed(
  given: object,
  {
    grant = { via: 'key' } as object,
    hasKey = false,
    isNamed = true,
    listed = [] as string[],
    url = '/v1/responses',
  } = {},
) {
  const headers = { authorization: `Bearer ${KEY}`, ...given };
  const request = { grant, url, headers, raw: { url, headers } } as unknown as FastifyRequest;
  const config = { upstream: { headers: listed } } as unknown as Config;
  return passedParts(request, config, callerKeyOf(request, { hasKey, isNamed }));
}

const headersOf = (names: string) =>
  Object.fromEntries(names.split(/\s+/).map((name) => [name, 'value']));

test("the providers' headers, those of known programs and the operator's list pass, and no others", () => {
  const passing =
    headersOf(`anthropic-beta openai-beta x-listed x-anthropic-beta x-codex-beta-features
    x-openai-internal-codex-responses-lite session-id session_id thread-id x-session-id
    x-parent-session-id x-session-affinity x-claude-code-session-id x-claude-code-agent-id
    x-claude-code-parent-agent-id x-codex-turn-state x-codex-window-id x-grok-conv-id originator
    x-app x-openai-subagent x-client-request-id http-referer x-title x-openrouter-title`);
  const others = headersOf(`cookie x-forwarded-for x-openai-user fastpaca-user ${END_USER}
    openai-api-key openai-token openai-secret anthropic-auth anthropic-credential openai-cookie
    openai-org openai-project anthropic-workspace openai-account`);
  assert.deepEqual(passed({ ...passing, ...others }, { listed: ['x-listed'] }).headers, passing);
});

test("credentials pass only on a node that has neither keys nor the upstream's key", () => {
  const own = headersOf(
    'api-key x-api-key openai-organization openai-project anthropic-workspace-id',
  );
  const at = (via: string, hasKey: boolean) => passed(own, { grant: { via }, hasKey }).headers;
  assert.deepEqual(at('open', false), { ...own, authorization: `Bearer ${KEY}` });
  assert.deepEqual([at('open', true), at('key', false), at('key', true)], [{}, {}, {}]);
  assert.deepEqual(passed(own, { grant: { via: 'open' }, isNamed: false }).headers, {});
});

test("the query passes as it was written, without access_token and the caller's key", () => {
  const url = `/v1/responses?a=%2F&&access_token=t&access%5Ftoken&access_tokens=1&my_access_token=2&k=x${KEY.replace('-', '%2D')}#b`;
  assert.deepEqual(passed({ 'x-title': `of ${KEY}` }, { url }), {
    headers: {},
    query: ['a=%2F', 'access_tokens=1', 'my_access_token=2'],
  });
});

test("LiteLLM's end user is a person's own, or else Fastpaca-User, percent-encoded", () => {
  for (const [user, named, expected] of [
    ['ada', 'bob', 'ada'],
    [undefined, 'bob', 'bob'],
    ['é 5%~😀\n\ud800', '', '%C3%A9 5%25~%F0%9F%98%80%0A%EF%BF%BD'],
    [undefined, '', undefined],
    [undefined, KEY, undefined],
  ]) {
    const { headers } = passed(
      { 'fastpaca-user': named },
      { grant: { via: 'key', user }, listed: [END_USER] },
    );
    assert.equal(headers[END_USER], expected);
  }
});

const pathOf = (model: string, written = model) =>
  modelPathOf({
    params: { model },
    originalUrl: `/v1/models/${written}?a`,
  } as unknown as FastifyRequest);

test("a model's path keeps the program's spelling, if that names the same model", () => {
  assert.deepEqual(
    [pathOf('a/.b.'), pathOf('a/b', 'a%2Fb'), pathOf('a/b', 'other')],
    ['/models/a/.b.', '/models/a%2Fb', '/models/a%2Fb'],
  );
});

test("a model's id that could leave /models is refused", () => {
  for (const model of ['..', '../a', 'a/.', 'a/. /b', 'a%b', 'a\\b', 'a?b', 'a#b', 'a;b', 'a\tb'])
    assert.throws(() => pathOf(model), { code: 'invalid_request' }, model);
});
