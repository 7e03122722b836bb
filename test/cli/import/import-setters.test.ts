/** The settings with which an import creates a conversation. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withOptions } from '../../../cli/src/import/setters.ts';
import type { Settings } from '../../../sdk/src/index.ts';
import { defaultsIn, parseApps } from '../../../src/config/apps-file.ts';
import { firstSettings, mergeSettings, settingsOf } from '../../../src/ingest/index.ts';

function imported(file: Settings, apps: object) {
  const appDefaults = defaultsIn(parseApps(apps, assert.fail));
  return mergeSettings(null, firstSettings(settingsOf({ ...withOptions(file) }), { appDefaults }));
}

test("an imported expiry stays, even if it was an entry's", () => {
  const file: Settings = { ttl_seconds: 31_536_000, set_by: { ttl_seconds: 'app' } };
  for (const apps of [{}, { '*': { scope: 'all', ttl_seconds: 3600 } }]) {
    const { ttlSeconds, setBy } = imported(file, apps);
    assert.deepEqual([ttlSeconds, setBy?.ttlSeconds], [31_536_000, 'caller']);
  }
});

test("an entry's policy that exceeds the exported budget is fitted to it", () => {
  const config = { summary_tokens: 9000, recall_tokens: 4000 };
  const { policy } = mergeSettings(
    null,
    settingsOf({
      ...withOptions({
        token_budget: 1001,
        policy: { strategy: 'summary', config },
        set_by: { policy: 'app' },
      }),
    }),
  );
  assert.deepEqual([policy.summary?.tokens, policy.recallTokens], [1000, 500]);
});
