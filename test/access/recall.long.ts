/** No word, count or score of recall depends on what the caller may not read, also over /mcp. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { after, test } from 'node:test';
import { messageOf, postMcp, toolCall } from '../support/mcp.ts';
import { call } from '../support/processes.ts';
import { bearer, GuardedCluster, jwt, keyOf, OPERATOR, said, SECRET } from './setup.ts';

const [tenant, rights] = ['acme', ['read']];
const cluster = await GuardedCluster.start(
  1,
  {
    whole: { tenant, rights },
    prefix: { tenant, rights, contexts: 'ada/*' },
    patterns: { tenant, rights, contexts: ['ada/t*', 'ada/trip', 'ada/h*', 'team'] },
    ids: { tenant, rights, contexts: ['ada/trip', 'ada/home', 'ada/none'] },
    any: { tenant: '*', rights },
    plain: { rights, contexts: 'ada/*' },
  },
  {
    env: {
      FASTPACA_JWT_SECRET: SECRET,
      FASTPACA_JWT_AUDIENCE: '*',
      FASTPACA_TENANT_LIMITS: 'share=100',
      // A recall ends early after a part of it.
      FASTPACA_REQUEST_TIMEOUT_MS: '120000',
      FASTPACA_AUDIT: '{folder}/audit.jsonl',
    },
  },
);
after(() => cluster.stop());

const inTenant = (name: string) => (name === '' ? {} : { 'fastpaca-tenant': name });

async function write(name: string, id: string, texts: string[], user = 'ada'): Promise<void> {
  const body = { messages: texts.map((text) => said(text)), create: { metadata: { user } } };
  const path = `/contexts/${encodeURIComponent(id)}/messages`;
  const { status, text } = await cluster.as(OPERATOR)('POST', path, body, inTenant(name));
  assert.equal(status, 201, text);
}

for (const name of [tenant, '']) {
  await write(name, 'ada/trip', ['My flight to Lisbon is on Friday.', 'Fine.', 'A window seat.']);
  await write(name, 'ada/home', ['Hello.', 'The flight home was late.', 'Lisbon was warm.']);
}

const key = (name: string) => bearer(keyOf(name));
const token = bearer(await cluster.token(keyOf('whole'), { contexts: ['ada/*'] }));
const person = bearer(await jwt({ tenant, sub: 'ada', contexts: 'ada/*', scope: 'read' }));
const OWN = ['', 'metadata.user=ada', 'context=ada/trip'];
/** For callers that may read their neighbours, whom only the scope keeps out. */
const NARROW = ['prefix=ada/', 'prefix=ada/&metadata.user=ada', 'context=ada/trip'];
const CALLERS: Record<string, readonly [headers: Record<string, string>, scopes: string[]]> = {
  'a key with a prefix': [key('prefix'), [...OWN, 'prefix=ada/t']],
  'a key with several patterns': [key('patterns'), [...OWN, 'prefix=ada/t']],
  'a key with single ids': [key('ids'), OWN],
  'a key without a tenant': [key('plain'), OWN],
  'a token': [token, OWN],
  'a JWT': [person, OWN],
  'a key of the tenant': [key('whole'), NARROW],
  'a key for any tenant': [{ ...key('any'), ...inTenant(tenant) }, NARROW],
};
const QUESTION = 'When is my confidential flight to Lisbon?';
/** They are created later: in the callers' tenants, or in others only. */
const FOREIGN = ['ada2/trip', 'team2'];
const NEIGHBOURS = [...FOREIGN, 'ada', 'bob/trip'];
const ELSEWHERE = 'ada/none';

/** The answers of the REST call and of the tool. */
async function ask(headers: Record<string, string>, scope: string, input: Record<string, string>) {
  const { id: context } = input;
  const path = `/v1/recall${context === undefined ? '' : '/read'}`;
  const url = `${cluster.url()}${path}?${new URLSearchParams(input)}&${scope}`;
  const rest = await call(url, 'GET', undefined, headers);
  const message =
    context === undefined ? toolCall('recall', input) : toolCall('read', { context, from_seq: 1 });
  const tool = await postMcp(`${cluster.url()}/mcp?${scope}`, message, headers);
  return { status: rest.status, rest: rest.text, toolStatus: tool.status, tool: tool.text };
}

async function answersOf([headers, scopes]: (typeof CALLERS)[string]) {
  const answers: Record<string, Awaited<ReturnType<typeof ask>>> = {};
  const wider = scopes === NARROW ? [] : ['prefix=a', 'context=ada'];
  for (const scope of [...scopes, ...wider]) {
    answers[`${scope} ${QUESTION}`] = await ask(headers, scope, { q: QUESTION });
  }
  for (const scope of scopes) {
    for (const id of ['ada/trip', ELSEWHERE, ...FOREIGN]) {
      answers[`${scope} ${id}`] = await ask(headers, scope, { id });
    }
  }
  return answers;
}

const before = await Promise.all(Object.values(CALLERS).map(answersOf));
const same = ['confidential flight to Lisbon', 'confidential flight, flight', 'confidential seat'];
for (const name of [tenant, '']) {
  await Promise.all(NEIGHBOURS.map((id) => write(name, id, same)));
}
for (const name of ['acm', 'acme.eu']) {
  await Promise.all(['ada/trip', 'ada/home', 'team', ELSEWHERE].map((id) => write(name, id, same)));
}

for (const [i, [name, caller]] of Object.entries(CALLERS).entries()) {
  test(`${name} gets the same bytes after others have said the same words`, async () => {
    const answers = await answersOf(caller);
    assert.deepEqual(answers, before[i]);
    for (const scope of caller[1]) {
      for (const asked of [QUESTION, 'ada/trip']) {
        const { rest = '', tool = '' } = answers[`${scope} ${asked}`] ?? {};
        assert.match(rest, /on Friday/, `${scope} ${asked}`);
        assert.equal(messageOf(tool).result.content[0].text, rest);
      }
      for (const id of FOREIGN) {
        const foreign = JSON.stringify(answers[`${scope} ${id}`]);
        const absent = JSON.stringify(answers[`${scope} ${ELSEWHERE}`]);
        assert.equal(foreign, absent.replaceAll(ELSEWHERE, id), scope);
        assert.match(foreign, /"status":404/);
      }
    }
  });
}

test('a scope of metadata alone keeps other users out', async () => {
  await write('shop', '1', ['My flight is on Friday.', 'Fine.']);
  const headers = { ...key('any'), ...inTenant('shop') };
  const answers = () =>
    Promise.all([{ q: 'flight' }, { id: '2' }].map((one) => ask(headers, OWN[1] ?? '', one)));
  const alone = await answers();
  assert.match(alone[0]?.tool ?? '', /on Friday/);
  await write('shop', '2', same, 'ada2');
  assert.deepEqual(await answers(), alone);
});

test("the model's arguments change neither scope nor budget", async () => {
  const url = `${cluster.url()}/mcp?prefix=ada/`;
  const wider = { prefix: '', context: 'bob/trip', id: 'bob/trip', budget_tokens: 1 };
  const plain = await postMcp(url, toolCall('recall', { q: 'flight' }), key('whole'));
  const forged = await postMcp(url, toolCall('recall', { q: 'flight', ...wider }), key('whole'));
  assert.equal(forged.text, plain.text);
  const read = await postMcp(url, toolCall('read', { ...wider, from_seq: 1 }), key('whole'));
  assert.match(messageOf(read.text).result.content[0].text, /no such conversation/);
});

test('the audit trail has them as reads, without the question', async () => {
  const path = `${cluster.folder}/audit.jsonl`;
  const start = (await readFile(path)).length;
  const operator = { ...bearer(OPERATOR), ...inTenant(tenant) };
  await ask(key('prefix'), '', { q: 'private' });
  await call(`${cluster.url()}/mcp`, 'GET', undefined, key('prefix'));
  await ask(operator, 'context=ada/trip', { q: 'private' });
  await ask(operator, 'prefix=ada/', { id: 'ada/home' });
  await ask(key('prefix'), 'prefix=bob/', { q: 'private' });
  const text = (await readFile(path)).subarray(start).toString();
  assert.doesNotMatch(text, /private/);
  const lines = text.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line)]));
  assert.deepEqual(
    lines.map(({ what, context, details, status }) => [what, context, details, status]),
    [
      ['recall', 'ada/trip', undefined, 200],
      ['mcp', 'ada/trip', { tool: 'recall' }, 200],
      ['readRecalled', 'ada/home', { prefix: 'ada/', from_seq: '1' }, 200],
      ['mcp', 'ada/home', { prefix: 'ada/', tool: 'read' }, 200],
      ['recall', null, { prefix: 'bob/' }, 403],
      ['mcp', null, { prefix: 'bob/', tool: 'recall' }, 403],
    ],
  );
});
