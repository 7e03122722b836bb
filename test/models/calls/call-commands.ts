/** The two commands of a model call in the context `c`. */
import {
  withResult,
  type CommandOf,
  type NewMessage,
  type TurnChanges,
  type Usage,
} from '../../../src/contexts/index.ts';
import { append } from '../../support/contexts-fixture.ts';
import { plainCall } from './made-call.ts';

export const report = (id: string, inputTokens = 0): Usage =>
  plainCall({ id, inputTokens, version: 1, model: 'm' });

export function begin(call: string, turn: Partial<TurnChanges> | null): CommandOf<'call_begin'> {
  const plain = {
    ifVersion: 0,
    arrivalVersion: turn?.ifVersion ?? 0,
    replaces: '',
    idempotency: null,
    put: null,
    edits: [],
    append: null,
    copies: [],
  };
  const draft = { ttlSeconds: 10, metadataText: Buffer.from('{}'), bytesMax: 1000 };
  return {
    type: 'call_begin',
    context: 'c',
    call,
    report: report(call),
    ...draft,
    create: {},
    turn: turn && { ...plain, ...turn },
  };
}

export function end(
  call: string,
  answer: NewMessage | null,
  more: Partial<CommandOf<'call_end'>> = {},
): CommandOf<'call_end'> {
  const result = {
    status: 'completed',
    isRefused: false,
    error: null,
    firstTokenMs: 1,
    durationMs: 2,
  } as const;
  const plain = { chunks: [], idempotency: null, takeBack: null };
  return {
    type: 'call_end',
    context: 'c',
    call,
    report: withResult(report(call, 50), result),
    answer: answer && append([answer]),
    ...plain,
    ...more,
  };
}
