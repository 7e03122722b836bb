/** The searchable texts of tool results. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { textsOf } from '../../src/service/search/find-texts.ts';

test('the type of a file block is not searched, its title is', () => {
  for (const type of ['image', 'document', 'computer_screenshot']) {
    const texts = textsOf([{ type: 'tool_result', content: [{ type, title: 'Map' }] }]);
    assert.deepEqual(texts, [{ label: 'title: ', text: 'Map' }]);
  }
});
