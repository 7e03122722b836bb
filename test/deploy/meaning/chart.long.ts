/** The chart's value `embedding`. No server is started. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadConfig } from '../../../src/config/config.ts';
import { HELM, OLD_HELM, podEnv, render, the, type Manifest } from '../chart.ts';

const ON = 'embedding.model=mini,archiver.enabled=true,archiver.databaseUrl=postgres://db/archive';
const UPSTREAM = 'upstream.url=http://chat/v1,upstream.key=of-chat';
const OWN = 'embedding.url=http://vectors:8080/v1';

function serverOf(manifests: Manifest[]) {
  const env = podEnv(manifests, 0, { models: { 'embedding-key': 'existing' } });
  const { model, url, key } = loadConfig(env).embedding ?? assert.fail('it is off');
  assert.equal(model, 'mini');
  return [url, key];
}

test("the upstream's key goes only to the upstream", async () => {
  const serverWith = async (...set: string[]) =>
    serverOf(await render({ set: [ON, UPSTREAM, ...set] }));
  assert.deepEqual(await serverWith(), ['http://chat/v1', 'of-chat']);
  assert.deepEqual(await serverWith(OWN), ['http://vectors:8080/v1', null]);
  assert.equal((await serverWith(OWN, 'embedding.existingSecret=models'))[1], 'existing');
});

test('a server of its own has a Secret and a rule of the network policy', async () => {
  const egress = ['enabled=true', 'embeddingTo[0].ipBlock.cidr=192.0.2.0/24'];
  const set = [ON, OWN, 'embedding.key=hunter2', ...egress.map((v) => `networkPolicy.egress.${v}`)];
  for (const helm of [OLD_HELM, HELM]) {
    const manifests = await render({ helm, set });
    assert.deepEqual(serverOf(manifests), ['http://vectors:8080/v1', 'hunter2']);
    assert.doesNotMatch(JSON.stringify(manifests), /hunter2/);
    assert.match(JSON.stringify(the(manifests, 'StatefulSet')), /checksum\/embedding-key/);
    assert.deepEqual(the(manifests, 'NetworkPolicy', 'fastpaca').spec?.egress?.at(-1), {
      ports: [{ port: 8080, protocol: 'TCP' }],
      to: [{ ipBlock: { cidr: '192.0.2.0/24' } }],
    });
  }
});

test('it is off by default, and with the values of an older chart', async () => {
  for (const set of [[], ['embedding=null']]) {
    assert.doesNotMatch(JSON.stringify(await render({ set })), /embedding/i);
  }
});

test('values that do not fit each other are refused', async () => {
  for (const [set, reason] of [
    [[OWN, 'embedding.model=mini'], /needs archiver\.enabled/],
    [[ON], /needs embedding\.url or upstream\.url/],
    [[ON, UPSTREAM, 'embedding.key=k'], /need embedding\.url/],
    [[ON, OWN, 'embedding.key=k,embedding.existingSecret=models'], /not both/],
    [[ON, OWN, 'embedding.key=k,auth.enabled=false'], /could spend/],
    [['config.FASTPACA_EMBEDDING_KEY=k'], /FASTPACA_EMBEDDING_KEY/],
  ] as const) {
    await assert.rejects(render({ set }), reason);
  }
});
