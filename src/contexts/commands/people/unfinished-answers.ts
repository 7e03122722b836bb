/**
 * Answers that are still being written. A nameless draft belongs to the askers at its opening
 * (src/messages/turns.ts), and the erasure of any of them ends it. Running model calls need no rule
 * here, because every erasure in their context ends them (effects-on-calls.ts).
 */
import { turnAt, type Turn } from '../../../messages/turns.ts';
import type { Command } from '../../records/commands.ts';
import { listDrafts, readDraft, type Asked } from '../../records/draft-rows.ts';
import { hasRule } from '../../records/format-rules.ts';
import type { Outcome, Target } from '../../records/outcome.ts';
import { authorWrites, NO_TRACES, readAuthor } from '../../records/people/authors.ts';
import { tracesOf, withTraces } from '../../records/people/authors.ts';
import { ownershipOf } from '../../records/people/ownership.ts';
import { StoredLog } from '../../records/turns/stored-log.ts';
import type { Rows } from '../../records/tables.ts';
import { after, type Applied } from './change.ts';

/** The open drafts without an author that answer her, or may do so. */
export function namelessDraftsOf({ rows, context, config }: Target, person: string): string[] {
  const log = new StoredLog({ rows, context, ownership: ownershipOf(config) });
  return listDrafts(rows, context).open.filter((id) => {
    const draft = readDraft(rows, context, id);
    if (draft?.asked === undefined || draft.hasAuthor === true) return false;
    const turn = turnAtOpening(log, draft.asked);
    return turn.hasUnknown || peopleOf(turn).includes(person);
  });
}

/**
 * A draft may be finished after other answers, and its messages then get the askers of a later turn.
 * They are noted as traces of the people whom they really answer, whose erasure then names the room.
 */
export function withLateAnswer(stored: Rows, { command, outcome, format }: Applied): Outcome {
  const id = finishedDraftOf(command);
  if (id === null || outcome.header === null || !hasRule(format, 'draftsOfAllAskers'))
    return outcome;
  const { context } = command;
  const ownership = stored.config(context)?.ownership;
  if (ownership?.hasAuthors !== true) return outcome;
  const firstSeq = (stored.header(context)?.lastSeq ?? 0) + 1;
  const asked = readDraft(stored, context, id)?.asked;
  if (asked === undefined || asked.lastSeq + 1 === firstSeq) return outcome;

  const rows = after(stored, outcome.writes);
  const log = new StoredLog({ rows, context, ownership });
  const answer = log.at(firstSeq);
  if (answer?.author !== '') return outcome;
  const present = new Set(peopleOf(turnAt(log, answer)));
  const passed = turnAtOpening(log, asked).askers.filter((person) => !present.has(person));
  const late = { ...NO_TRACES, edited: [firstSeq, outcome.header.lastSeq + 1] };
  const writes = passed.flatMap((person) => {
    const author = readAuthor(rows, context, person);
    if (author === null) return [];
    const traces = withTraces(tracesOf(author), late);
    return authorWrites(rows, { context, person }, { ...author, traces });
  });
  return { ...outcome, writes: [...outcome.writes, ...writes] };
}

function finishedDraftOf(command: Command): string | null {
  if (command.type === 'draft_finish') return command.draft;
  return command.type === 'call_end' ? command.call : null;
}

function turnAtOpening(log: StoredLog, { lastSeq, version }: Asked): Turn {
  return turnAt(log, { seq: lastSeq + 1, version });
}

function peopleOf({ askers, doubtful }: Turn): string[] {
  return [...askers, ...doubtful];
}
