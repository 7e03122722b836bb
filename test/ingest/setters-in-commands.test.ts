/** Setters in commands and rows. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  CHOICE_FORMAT,
  decodeCommand,
  DEFAULT_CONFIG,
  EMPTY_WINDOW,
  encodeCommand,
  type Command,
  type ContextConfig,
} from '../../src/contexts/index.ts';

const SET_BY = {
  tokenBudget: 'caller',
  limit: 'app',
  policy: 'default',
  ttlSeconds: 'app',
} as const;

function commandsWith(config: ContextConfig): Command[] {
  const context = 'c';
  const put = { settings: config, ifConfigRevision: -1, mustExist: false };
  const plain = { messages: [], ifVersion: -1, idempotency: null, model: '', rewindTo: -1 };
  const append = { ...plain, erase: false, upsert: false, create: config };
  const report = { version: 0, inputTokens: 0, outputTokens: 0, cachedTokens: 0, toolTokens: 0 };
  const call = { call: 'a', report, ttlSeconds: 1, metadataText: config.metadataText, bytesMax: 1 };
  const versions = { ifVersion: 0, arrivalVersion: 0, replaces: '', idempotency: null };
  const turn = { ...versions, put, edits: [], append: null, copies: [] };
  const forkedFrom = { id: 's', seq: 0, version: 0 };
  const counts = { leadingSeq: 0, calibration: 1, fixedTokens: 0, mayHaveAttachments: false };
  const plan = { forkedFrom, config, window: EMPTY_WINDOW, replacement: [], ...counts };
  return [
    { type: 'put', context, ...put },
    { type: 'append', context, ...append },
    { type: 'draft_finish', context, draft: 'd', append },
    { type: 'call_begin', context, ...call, create: config, turn: null },
    { type: 'call_begin', context, ...call, create: null, turn },
    { type: 'copy', context, plan, fromSeq: 1, rows: [], isLast: true },
  ];
}

const withSetters = commandsWith({ ...DEFAULT_CONFIG, setBy: SET_BY });

test('each command with settings carries their setters from format 12 on', () => {
  for (const command of withSetters) {
    const decoded = JSON.stringify(decodeCommand(encodeCommand(command, CHOICE_FORMAT)));
    assert.ok(decoded.includes(JSON.stringify(SET_BY)), command.type);
  }
});
