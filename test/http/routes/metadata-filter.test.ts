/** `metadata=KEY=VALUE` is a second spelling of `metadata.KEY=VALUE`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { play, startApi } from '../tables.ts';

const { app } = await startApi();
await play(
  app,
  '',
  `PUT /contexts/a {metadata: {team: red, year: 1}} => 201
  PUT /contexts/b {metadata: {team: red, year: 2, "in": "cn=x, y"}} => 201
  PUT /contexts/c {metadata: {team: blue, note: "", KEY: k, json: "{a=b}"}} => 201`,
);

const CALLS = [
  ['GET', '/v1/contexts?limit=1'],
  ['DELETE', '/v1/contexts?purge=true&prefix=a'],
  ['GET', '/v1/changes?cursor=0'],
  ['GET', '/v1/search?q=x'],
  ['GET', '/v1/search/recent?q=x'],
  ['GET', '/v1/recall?q=x'],
  ['GET', '/v1/recall/read?id=a'],
  ['GET', '/v1/costs?by=day'],
  ['POST', '/mcp?prefix=a'],
] as const;

test('a listing takes both spellings, and all filters must hold', () =>
  play(
    app,
    '',
    `GET /contexts?metadata=team=red => 200 contexts.id: [a, b]
    GET /contexts?metadata=team%3Dred&metadata=year%3D2 => 200 contexts.id: [b]
    GET /contexts?metadata=team=red&metadata.year=1 => 200 contexts.id: [a]
    GET /contexts?metadata=team=red&metadata=team=red&metadata.team=red => 200 contexts.id: [a, b]
    GET /contexts?metadata=in=cn=x,+y => 200 contexts.id: [b]
    GET /contexts?metadata=note= => 200 contexts.id: [c]
    GET /contexts?metadata=json={a=b} => 200 contexts.id: [c]
    GET /contexts?metadata.KEY=k => 200 contexts.id: [c]`,
  ));

for (const [query, cause] of [
  ['metadata=', /must be KEY=VALUE/],
  ['metadata', /must be KEY=VALUE/],
  ['metadata=team', /must be KEY=VALUE/],
  ['metadata==red', /must be KEY=VALUE/],
  ['metadata=team=red&metadata=', /must be KEY=VALUE/],
  ['metadata=team=red&metadata=team=blue', /two values/],
  ['metadata=team=red&metadata.team=blue', /two values/],
  ['metadata.team=blue&metadata=team=red', /two values/],
  ['metadata={team=red}', /printed map/],
  ['metadata=metadata.team=red', /KEY=VALUE/],
  ['metadata={}', /printed map/],
  ['metadata=[team=red,+year=1]', /printed map/],
  ['metadata=map[team:red]', /printed map/],
  ['metadata=map[in:cn=x]', /printed map/],
  ['metadata=KEY={team=red}', /printed map/],
  ['metadata.KEY={metadata.team=red}', /printed map/],
  ['metadata.KEY=map[metadata.team:red]', /printed map/],
  ['metadata.KEY[metadata.team]=red', /printed map/],
] as const) {
  test(`every call refuses ${query}, and names the cause`, async () => {
    for (const [method, path] of CALLS) {
      const answer = await app.inject({ method, url: `${path}&${query}` });
      assert.equal(answer.statusCode, 400, path);
      assert.match(answer.body, cause, path);
    }
    await play(app, 'a', 'GET ~ => 200');
  });
}

test('an erasure and a recall refuse an empty value, and other calls the parameter', () =>
  play(
    app,
    'a',
    `DELETE /contexts?purge=true&prefix=a&metadata=team= => 400 path: metadata.team
    GET /recall?q=x&metadata=team= => 400 path: metadata.team
    DELETE ~?purge=true&metadata=team=blue => 400 path: metadata
    GET ~ => 200`,
  ));

test('an erasure takes only the contexts that match', () =>
  play(
    app,
    '',
    `DELETE /contexts?purge=true&metadata=team=red&metadata=year=1 => 202 purged: 1
    GET /contexts => 200 contexts.id: [b, c]`,
  ));
