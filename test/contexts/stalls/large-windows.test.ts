/** Counting a window of large messages keeps their texts in memory only where it needs them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withReduced, type WindowState } from '../../../src/contexts/records/window-state.ts';
import { readWindow, sourceForSums } from '../../../src/contexts/window/window-items.ts';
import { created, message, text } from '../../support/contexts-fixture.ts';

const TEXT_BYTES = 100_000;

test('only a window with shortened results is read with its texts', () => {
  const large = message('user', [text('a'.repeat(TEXT_BYTES))]);
  const rows = created({}, [large, large, large]);
  const heldBytes = (window: WindowState): number =>
    readWindow(sourceForSums(rows, 'c', { window }), window, 3).reduce(
      (sum, { row }) => sum + row.bytes.buffer.byteLength,
      0,
    );
  const { window } = rows.head;
  assert.ok(heldBytes(window) < 1000);
  const shortened = withReduced(window, [{ seq: 3, stepsLeft: 0, resultTokensMax: 10 }]);
  assert.ok(heldBytes(shortened) > 3 * TEXT_BYTES);
});
