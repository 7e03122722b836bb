/** The conversations that the cases start from. Each has `Stage.length` messages or more. */
import { POLICY_LIMIT_MAX, type Policy } from '../../../src/contexts/index.ts';
import { saveAgain, BUDGET_MAX, edit, fill, policyOf, prose } from './requests.ts';
import { put, text, turnMessage, user, type Json } from './requests.ts';
import { times, type Conversation, type Stage } from './stage.ts';

export const MANUAL = { tokenBudget: BUDGET_MAX, policy: policyOf({ strategy: 'manual' }) };

function turns(stage: Stage, output?: string): Json[] {
  return times(stage.length, (i) => turnMessage(i, 'm', output));
}

export const CHAT: Conversation = {
  name: 'default settings',
  build(stage) {
    stage.run(put({ policy: policyOf({ limit: stage.most(400) }) }));
    fill(stage, turns(stage));
  },
};

export const WHOLE: Conversation = {
  name: 'all in a `manual` window',
  build(stage) {
    stage.run(put(MANUAL));
    fill(stage, turns(stage));
  },
};

export const OFTEN_CUT: Conversation = {
  name: 'a cut after each turn',
  build(stage) {
    stage.run(put({ policy: policyOf({ limit: 4 }) }));
    fill(stage, turns(stage), 4);
  },
};

export const EDITED: Conversation = {
  name: 'each message edited',
  build(stage) {
    stage.run(put({ policy: policyOf({ limit: 4 }) }));
    const messages = times(stage.length, (i) => ({ id: `m${i}`, ...user(text()) }));
    fill(stage, messages);
    saveAgain(
      stage,
      messages.map((message) => ({ ...message, parts: [text('Changed.')] })),
    );
  },
};

/** Removed messages that lie apart make the longest lists of removals. */
export const THINNED: Conversation = {
  name: 'every answer removed',
  build(stage) {
    stage.run(put({ policy: policyOf({ limit: stage.most(400) }) }));
    const messages = turns(stage);
    fill(stage, messages.slice(0, -4));
    for (let seq = 4; seq < stage.length; seq += 4) stage.run(edit(seq, null));
    fill(stage, messages.slice(-4), 1);
  },
};

export const ROOM: Conversation = {
  name: 'an author for each message',
  build(stage) {
    stage.run(put({ policy: policyOf({ limit: stage.most(400) }) }));
    fill(
      stage,
      times(stage.length, (i) => ({ ...user(text()), author: `person${i}` })),
    );
  },
};

export const SAVINGS = { cache: null, resultTokensMax: 0, mask: false, keepTools: [] };
const SKIPPING = { strategy: 'skip_parts', skipKinds: ['tool', 'reasoning'] } as const;

function longestWindow(name: string, policy: Partial<Policy>): Conversation {
  return {
    name: `the longest window of ${name}`,
    build(stage) {
      // The window is whole at first, so that it can be as long as the policy allows.
      stage.run(put({ tokenBudget: BUDGET_MAX, policy: policyOf({ limit: 4 }) }));
      const limit = stage.most(POLICY_LIMIT_MAX);
      const messages = turns(stage, prose(400));
      const first = Math.max(0, stage.length - limit + 4);
      fill(stage, messages.slice(0, first));
      stage.run({ type: 'compact', replacement: [], ifVersion: -1, keepFromSeq: 0, claim: null });
      stage.run(put({ policy: policyOf({ ...policy, limit }) }));
      fill(stage, messages.slice(first));
    },
  };
}

export const LAST_N = longestWindow('`last_n`', {});
export const SKIP_PARTS = longestWindow('`skip_parts`', SKIPPING);
export const SUMMARY = longestWindow('`summary`', { strategy: 'summary' });
export const SHORTENED = longestWindow('shortened results', {
  ...SKIPPING,
  savings: { ...SAVINGS, mask: true, resultTokensMax: 64 },
});
export const CACHED = longestWindow('`cache`', {
  savings: {
    ...SAVINGS,
    cache: { name: '', write: 1.25, read: 0.1, ttlSeconds: 300, stepTokens: 0 },
  },
});
export const LONGEST_WINDOWS = [LAST_N, SKIP_PARTS, SUMMARY, SHORTENED, CACHED];
