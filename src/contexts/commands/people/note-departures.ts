/**
 * Records the people who had a share in a context before a command and have none after it, so that
 * their change feeds can report the loss (records/people/departures.ts).
 */
import { decodeConfig, isVisible } from '../../records/context-record.ts';
import { hasRule } from '../../records/format-rules.ts';
import type { Outcome } from '../../records/outcome.ts';
import { personInKey } from '../../records/people/authors.ts';
import { shareOf } from '../../records/people/what-an-erasure-takes.ts';
import { departuresWrite } from '../../records/people/departures.ts';
import { namesIn, ownershipOf } from '../../records/people/ownership.ts';
import type { Rows, Write } from '../../records/tables.ts';
import { RETENTION_DONE } from '../retention.ts';
import { after, type Applied } from './change.ts';

export function withDepartures(stored: Rows, applied: Applied): Outcome {
  const { command, outcome, format, stampMs } = applied;
  const { context } = command;
  if (!outcome.writes.some(mayEndShare)) return outcome;
  const header = stored.header(context);
  // The author rows of a purged context are deleted later, by its purge steps. Those record
  // departures only if the purge has set `notesDepartures`.
  const isNoted = isVisible(header)
    ? hasRule(format, 'departures')
    : header?.notesDepartures === true;
  if (!isNoted) return outcome;

  const before = stored.config(context);
  const named = before ? [ownershipOf(before).owner, namesIn(before.metadataText).user] : [];
  const authors = outcome.writes.filter(removesAuthor).map(({ key }) => personInKey(key));
  const rows = after(stored, outcome.writes);
  const config = decodeConfig(rows.get('config', context, ''));
  const departed = [...named, ...authors].filter(
    (person) => person !== '' && shareOf(rows, { context, config }, person) === 'none',
  );
  if (departed.length === 0) return outcome;
  const write = departuresWrite(stored, { context, stampMs }, departed);
  return { ...outcome, writes: [...outcome.writes, write] };
}

export function forgetDepartures(rows: Rows, context: string, stampMs: number): Outcome {
  return { ...RETENTION_DONE, writes: [departuresWrite(rows, { context, stampMs }, [])] };
}

function mayEndShare(write: Write): boolean {
  return write.table === 'config' || removesAuthor(write);
}

function removesAuthor(write: Write): boolean {
  return write.table === 'author' && write.value === null;
}
