/**
 * Checks of a window against the log: it has its floor, and a cut or a refill leaves it no smaller
 * than it must be. They find floor and units by themselves.
 */
import assert from 'node:assert/strict';
import { cutTarget } from '../../../src/contexts/records/budget.ts';
import { stepStarts } from '../../../src/contexts/window/floor.ts';
import {
  countedBudget,
  Cuts,
  type CutRecord,
  inWindow,
  messageAt,
  PartRole,
  Removals,
  RoleKind,
  rowLinks,
  rowParts,
  type MessageRow,
} from '../../../src/contexts/index.ts';
import { forEachSeq } from '../../../src/base/seq-ranges.ts';
import type { Request } from '../rules/json.ts';
import type { Store } from './store.ts';

/** A current message that no compaction has taken, with the seqs of its calls' messages. */
interface Logged {
  readonly seq: number;
  readonly row: MessageRow;
  readonly calls: readonly number[];
}

function logOf({ rows, compactedSeq }: Store): Logged[] {
  const log: Logged[] = [];
  forEachSeq(new Removals(rows, 'c').current(compactedSeq + 1, rows.head.lastSeq + 1), (seq) => {
    const row = messageAt(rows, 'c', seq, rows.head.version) ?? assert.fail();
    log.push({ seq, row, calls: rowLinks(row).map(({ target }) => target) });
  });
  return log;
}

/** Groups of messages that calls and results join, without those whose call is gone. */
function unitsOf(log: readonly Logged[]): Logged[][] {
  let units: Logged[][] = [];
  for (const one of log) {
    const joined = units.filter((unit) => unit.some(({ seq }) => one.calls.includes(seq)));
    units = [...units.filter((unit) => !joined.includes(unit)), [...joined.flat(), one]];
  }
  const isLogged = (call: number): boolean => log.some(({ seq }) => seq === call);
  return units.filter((unit) => unit.every(({ calls }) => calls.every(isLogged)));
}

function tokensOf(messages: readonly Logged[]): number {
  return messages.reduce((sum, { row }) => sum + row.tokens, 0);
}

/** Returns the names of the checks that applied. */
export function assertFloor(store: Store, request: Request, budgetTokens: number | null): string[] {
  const { rows } = store;
  const { policy, tokenBudget } = rows.config('c') ?? assert.fail();
  const log = logOf(store);
  const window = rows.window(budgetTokens);
  const sent = JSON.stringify(request);
  const checks: string[] = [];
  const assertShown = (what: string, one: Logged | undefined): void => {
    if (one === undefined) return;
    const element = window.elements.find(({ seq }) => seq === one.seq);
    assert.ok(element !== undefined, `the window lacks ${what}, message ${one.seq}`);
    const last = rowParts(one.row).length - 1;
    assert.ok(element.kept?.includes(last) !== false, `${what} lacks its end, message ${one.seq}`);
    const [name] = /\b(user|system)_\d+/.exec(Buffer.from(one.row.bytes).toString()) ?? [];
    assert.ok(name === undefined || sent.includes(name), `the request lacks ${name}`);
    checks.push(`floor: ${what}`);
  };
  const prompt = log.filter(({ seq }) => seq <= rows.head.leadingSeq);
  if (policy.pin && store.compactedSeq === 0) assertShown('the system prompt', prompt[0]);
  const question = log.findLast(
    ({ row }) =>
      row.roleKind === RoleKind.user && rowParts(row).every((p) => p.role !== PartRole.result),
  );
  assertShown('the question', question);
  const answer = log.findLast(
    ({ row }) => row.roleKind === RoleKind.assistant || row.roleKind === RoleKind.other,
  );
  const step = unitsOf(log).find((unit) => answer !== undefined && unit.includes(answer)) ?? [];
  const room = countedBudget(budgetTokens ?? tokenBudget, rows.head);
  // skip_parts takes the tools of earlier turns on purpose.
  const isStripped = rows.head.window.stripped.some(({ before }) =>
    step.some(({ seq }) => seq < before),
  );
  if (!isStripped && (answer?.seq ?? 0) > (question?.seq ?? 0)) {
    for (const one of step) assertShown('the newest step', one);
  }
  if (window.countedTokens > room) {
    const old = window.elements.filter(
      ({ seq }) => seq > rows.head.leadingSeq && seq < (question?.seq ?? 0),
    );
    const isJoined = log.some(
      ({ seq, calls }) => seq > (question?.seq ?? 0) && calls.some((c) => c < (question?.seq ?? 0)),
    );
    assert.ok(old.length === 0 || isJoined, `over budget with message ${old[0]?.seq}`);
    checks.push('floor: over budget');
  }
  if (window.elements.some(({ shrunk }) => shrunk?.some(({ rule }) => rule === 'budget')))
    checks.push('floor: results shortened');
  return checks;
}

/** After an append that cut or refilled: the newest unit or step that is missing would exceed the target. */
export function assertFilled(store: Store): string[] {
  const { rows } = store;
  const { head } = rows;
  const config = rows.config('c') ?? assert.fail();
  const cut = new Cuts(rows, 'c').at(head.cutCount);
  const isRefill = head.rules?.refilledVersion === head.version;
  const newestKind = cut?.version === head.version ? cut.kind : '';
  const isCut = /last_n|skip_parts|cache/.test(newestKind);
  if (!isRefill && !isCut) return [];
  const hasLeft = ({ seq }: Logged): boolean =>
    !inWindow(head.window, seq) && (isRefill || (cut !== null && inWindow(cut.before, seq)));
  const log = logOf(store);
  const absent = unitsOf(log).filter((unit) => unit.every(hasLeft));
  // Results without their call have no unit here.
  if (isCut && absent.flat().length < log.filter(hasLeft).length) return [];
  // skip_parts may leave nothing of the others.
  const hasText = ({ row }: Logged): boolean => rowParts(row).some(({ kind }) => kind === 'text');
  const isStripping = config.policy.strategy === 'skip_parts';
  const units = absent.filter((unit) => !isStripping || unit.some(hasText));
  const stripped = absent.slice(absent.findLastIndex((unit) => units.includes(unit)) + 1);
  const sizes = [
    units.at(-1),
    ...(units.length === 0 ? [] : stripped),
    units.toSorted(([a], [b]) => (a?.seq ?? 0) - (b?.seq ?? 0)).at(-1),
    ...units.filter(([first]) => (first?.seq ?? 0) <= head.leadingSeq),
  ].map((unit) => tokensOf(unit ?? []));
  const size = Math.max(...sizes, ...missingSteps(store, log, isRefill ? null : cut));
  const { tokens } = head.window;
  const target = targetOf(config, head);
  // The log does not tell what a compaction left, or what skip_parts has emptied.
  const isKnown = store.compactedSeq === 0 && (isRefill || config.policy.strategy === 'last_n');
  const hasRefilled = newestKind === 'refill';
  const isExchange = isRefill && !hasRefilled && hasFormerChoices(store, config.policy.pin);
  if (!isKnown || size === 0 || isExchange) return [];
  assert.ok(tokens + size > target, `${tokens} tokens stay of ${target}, and ${size} more fit`);
  return [isRefill ? 'filled after a refill' : 'filled after a cut'];
}

/** Tokens of the newest step that each reduced message lacks. `cut`: only steps that it took count. */
function missingSteps({ rows }: Store, log: readonly Logged[], cut: CutRecord | null): number[] {
  return (rows.head.window.reduced ?? []).flatMap(({ seq, stepsLeft: count }) => {
    const before = cut?.before.reduced?.find((one) => one.seq === seq)?.stepsLeft ?? 0;
    const { row } = log.find((one) => one.seq === seq) ?? {};
    if (count === before || row === undefined) return [];
    const starts = stepStarts(row);
    const left = rowParts(row).slice(starts[count - 2], starts[count - 1]);
    return left.reduce((sum, { tokens }) => sum + tokens, 0);
  });
}

/** No refill is made that would only exchange what former settings have kept. */
function hasFormerChoices({ rows: { head } }: Store, pins: boolean): boolean {
  const { pinned, excluded, reduced, stripped, shrink } = head.window;
  const isPartial = reduced !== undefined || stripped.length > 0 || (shrink?.maskedBefore ?? 0) > 0;
  return isPartial || excluded.length > 0 || pinned.some((seq) => seq > head.leadingSeq || !pins);
}

function targetOf(...[config, head]: Parameters<typeof cutTarget>): number {
  if (config.policy.strategy === 'manual') return countedBudget(config.tokenBudget, head);
  return cutTarget(config, head).tokens;
}
