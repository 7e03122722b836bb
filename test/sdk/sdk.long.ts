/** The packed client and its adapters, against a node. */
import { after, describe, test } from 'node:test';
import { cases } from './all.ts';
import { given } from './cases.ts';
import { cluster, placeOf, sdk } from './setup.ts';
import './packed/packed.ts';
import './packed/access.ts';
import './packed/adapters.ts';
import './packed/agents.ts';
import './packed/agents-window.ts';
import './packed/frameworks.ts';
import './packed/langgraph.ts';
import './packed/budgets.ts';
import './packed/compaction.ts';
import './packed/isolation.ts';
import './packed/released.ts';
import './packed/writers.ts';
import './packed/claude-sessions.ts';
import './packed/commonjs.ts';
import './oracles/index.ts';
import './tools/recall.ts';

after(() => cluster.stop());

describe('the client', () => {
  for (const [name, run] of Object.entries(cases)) test(name, () => run(given(sdk, placeOf('node'))));
});
