/**
 * The consequences of commands, in the order in which they run. A command's row in ../table.ts names
 * those that follow it. They write in the same Raft entry, and replicas compare a hash of their
 * writes, so this order is part of the log's format.
 */
import { abortCooling } from '../archive/cooling.ts';
import { referToFiles } from '../attach.ts';
import { dropAddedUser } from '../people/added-user.ts';
import { noteDepartures } from '../people/note-departures.ts';
import { notePeople } from '../people/note-people.ts';
import { trackSummary } from '../summarise.ts';
import type { Consequence } from '../transaction.ts';
import { billDroppedCalls, dropMarks, endOpenCalls } from './effects-on-calls.ts';
import { eraseCopies, recordClosedCall } from './effects-on-calls.ts';
import { reportToFeed } from './feed-events.ts';
import { keepPlaceInListings, listForArchive, writeHeader } from './header.ts';
import { stopWithdrawnDrafts } from './withdrawn-questions.ts';

/** After the handler of a simple command has set the header, also as a step of another command. */
export const AFTER_STEP: readonly Consequence[] = [
  keepPlaceInListings,
  trackSummary,
  referToFiles,
  listForArchive,
  writeHeader,
];

/** After a command that has written something, but not after a step. */
export const AFTER_COMMAND: readonly Consequence[] = [
  recordClosedCall,
  eraseCopies,
  billDroppedCalls,
  endOpenCalls,
  dropMarks,
  stopWithdrawnDrafts,
];

/** Once for each accepted entry. */
export const AFTER_ENTRY: readonly Consequence[] = [
  abortCooling,
  notePeople,
  dropAddedUser,
  noteDepartures,
  reportToFeed,
];
