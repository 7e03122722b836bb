import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NOTHING_REFUSED, OmissionSearch } from '../../../src/gateway/omit/find-refused.ts';
import { contentsOf, without } from '../../../src/gateway/protocols/contents.ts';
import { joinMessages, splitMessages } from '../../../src/ingest/model-messages.ts';
import { contentRefusalIn } from '../../../src/models/content-refusal.ts';

function withoutBad(json: string): string {
  const list = splitMessages(Buffer.from(json));
  const bad = contentsOf(list).filter(({ value }) => value.includes('bad'));
  return String(joinMessages(without(list, bad))).replaceAll(/\[Left out.*?\]/g, 'NOTE');
}

const CASES: Record<string, readonly [given: string, sent: string]> = {
  'a result keeps its call, and a block its cache mark': [
    '[{"role":"user","content":[{"type":"tool_result","tool_use_id":"1","content":[{"type":"image","source":{"data":"bad"},"cache_control":{}}]}]}]',
    '[{"role":"user","content":[{"type":"tool_result","tool_use_id":"1","content":[{"type":"text","text":"NOTE","cache_control":{}}]}]}]',
  ],
  'a call loses only its input, and its neighbour no digit': [
    '[{"role":"assistant","content":[{"type":"tool_use","input":{"bad":1.0}},{"type":"tool_use","input":{"id":1234567890123456789}}]}]',
    '[{"role":"assistant","content":[{"type":"tool_use","input":{}},{"type":"tool_use","input":{"id":1234567890123456789}}]}]',
  ],
  'arguments stay JSON': [
    '[{"role":"assistant","tool_calls":[{"function":{"arguments":"[\\"bad\\"]"}}]},{"role":"tool","content":"bad"}]',
    '[{"role":"assistant","tool_calls":[{"function":{"arguments":"{}"}}]},{"role":"tool","content":"NOTE"}]',
  ],
  'the items after lost reasoning have no id': [
    '[{"type":"reasoning","encrypted_content":"bad"},{"type":"function_call","id":"a"},{"type":"function_call_output","id":"b"}]',
    '[{"type":"function_call"},{"type":"function_call_output","id":"b"}]',
  ],
  'instructions stay': [
    '[{"role":"developer", "content":"bad"}]',
    '[{"role":"developer", "content":"bad"}]',
  ],
};

for (const [name, [given, sent]] of Object.entries(CASES))
  test(`leaving out a content: ${name}`, () => assert.equal(withoutBad(given), sent));

test('a named file has one more trial, after ten minutes', () => {
  const suspects = [
    { kind: 'image', value: 'https://a/1', index: 0, sum: 1, isNew: false } as const,
  ];
  const refusal = contentRefusalIn('Timeout while downloading https://a/1.') ?? assert.fail();
  const first = new OmissionSearch(NOTHING_REFUSED, 0);
  assert.ok(first.afterRefusal(refusal, suspects));
  const state = first.afterAnswer(new Set([1]));
  assert.deepEqual(new OmissionSearch(state, 599_000).leftOut(suspects), suspects);
  const trial = new OmissionSearch(state, 600_000);
  assert.deepEqual(trial.leftOut(suspects), []);
  assert.ok(trial.afterRefusal(refusal, suspects));
  assert.deepEqual(
    new OmissionSearch(trial.afterAnswer(new Set([1])), 1e12).leftOut(suspects),
    suspects,
  );
});
