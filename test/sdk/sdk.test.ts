/** The packed client and its adapters, against a node. */
import { after, describe, test } from 'node:test';
import { cases } from './all.ts';
import { given } from './cases.ts';
import { runInChromium, skip } from './chromium.ts';
import { cluster, placeOf, sdk } from './setup.ts';
import './packed.ts';
import './access.ts';
import './adapters.ts';
import './agents.ts';
import './agents-window.ts';
import './frameworks.ts';
import './langgraph.ts';
import './budgets.ts';
import './compaction.ts';
import './isolation.ts';
import './released.ts';
import './writers.ts';
import './claude-sessions.ts';
import './commonjs.ts';

after(() => cluster.stop());

describe('the client', () => {
  for (const [name, run] of Object.entries(cases)) test(name, () => run(given(sdk, placeOf('node'))));
  test('works in a page', { skip }, () => runInChromium(true));
});
