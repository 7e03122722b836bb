/**
 * The command format with which each behaviour begins. Replicas must get the same rows from the
 * same log, also after an upgrade. So a command keeps the behaviour of the format that encoded it,
 * and code that has changed asks `hasRule` which one applies.
 */

export const FLOOR_FORMAT = 5;
export const LIFE_FORMAT = 6;
export const CALL_FORMAT = 7;
export const FACTS_FORMAT = 8;
export const POSITION_FORMAT = 9;
export const ROOM_FORMAT = 10;
export const TURN_FORMAT = 11;
export const CHOICE_FORMAT = 12;
export const WRITER_FORMAT = 13;

const FIRST_FORMAT = {
  /** A window keeps its floor, and is refilled (window/floor.ts, window/refill.ts). */
  windowFloor: FLOOR_FORMAT,
  /** A conditional `put` that expects revision 0 may create its context. */
  putIfAbsent: FLOOR_FORMAT,
  /** A purge leaves fingerprints of the metadata, by which a repeated erasure finds it. */
  purgeFingerprints: FLOOR_FORMAT,

  /** When a purged id is reused, commands for the old context fail, and no version repeats. */
  separateLives: LIFE_FORMAT,
  /**
   * Even a context's first write with files is checked for missing attachments. So the write can be
   * proposed first, and its files stored only if nothing else refuses it.
   */
  writeBeforeFiles: LIFE_FORMAT,
  /** A change of only a message's metadata leaves window, summary and claim alone. */
  metadataEdits: LIFE_FORMAT,
  /** An edit or a rewind takes account of the messages that the window has shortened. */
  editsOfShortenedMessages: LIFE_FORMAT,
  /** The header has the time of the last message, by which listings sort. */
  lastMessageTime: LIFE_FORMAT,
  /** Parallel tool calls of one step may share an id. */
  sharedCallIds: LIFE_FORMAT,
  /** A new draft evicts the oldest ended one, instead of being refused. */
  draftEviction: LIFE_FORMAT,
  /** A call for which no model is known is recorded with the context's present model. */
  presentModelInCosts: LIFE_FORMAT,
  /** The purge of an unfinished fork or restore removes it from the index. */
  unindexUnfinished: LIFE_FORMAT,

  /** The costs of a purged context move to the ledger (calls/ledger.ts). */
  ledger: CALL_FORMAT,
  /**
   * An edited message's old content shares unchanged parts with an older one (past-messages.ts).
   */
  sharedFormerParts: CALL_FORMAT,
  /** An erasure deletes compactions that may quote the message (commands/erase-replacements.ts). */
  erasedCompactions: CALL_FORMAT,

  /** Each application has a ledger of its own. */
  appLedgers: FACTS_FORMAT,
  /** The window of a gateway's turn keeps its tasks (window/first-messages.ts). */
  keptTasks: FACTS_FORMAT,
  /**
   * A purged header keeps the time of the last update, and the cleanup of an expired context is
   * deferred (retention.ts).
   */
  stagedRetention: FACTS_FORMAT,
  /** The settings record that a client chose the default budget, so the gateway keeps it. */
  chosenDefaultBudget: FACTS_FORMAT,
  /** A restored header keeps its branches and its other fields of this format. */
  restoredBranches: FACTS_FORMAT,

  /** Tasks leave a window oldest first (window/tasks.ts). */
  taskOrder: POSITION_FORMAT,
  /** The settings have an owner (people/ownership.ts). */
  ownership: POSITION_FORMAT,
  /** A complete erasure stays listed, so that it can be repeated in the archive (erasures.ts). */
  listedErasures: POSITION_FORMAT,
  /** An erasure keeps the marks of answers before the first erased message (answer-marks.ts). */
  sparedMarks: POSITION_FORMAT,
  /** A purged header keeps the id of its family's root, so that the family can still be erased. */
  purgedFamily: POSITION_FORMAT,
  /** A cold context is tombstoned without fetching its image from the archive. */
  coldDelete: POSITION_FORMAT,
  /** The header has the Raft index of its last change (commands/consequences/feed-events.ts). */
  changeIndex: POSITION_FORMAT,
  /** A restored header keeps the order of its tasks and its other fields of this format. */
  restoredTaskOrder: POSITION_FORMAT,

  /** The owner is decided by commands/people/owner.ts, and is no longer the first speaker. */
  roomOwners: ROOM_FORMAT,
  /** An author's row records where else that person's words may be (people/authors.ts). */
  authorTraces: ROOM_FORMAT,
  /** An edited message keeps its original author, whoever edits it. */
  editsKeepAuthors: ROOM_FORMAT,
  /**
   * People who lose their share in a context are recorded for their feeds (people/departures.ts).
   */
  departures: ROOM_FORMAT,
  /** The record of a call tells who made it (people/callers.ts). */
  callers: ROOM_FORMAT,
  /** A draft ends when the question that it answers changes (commands/consequences/withdrawn-questions.ts). */
  withdrawnQuestions: ROOM_FORMAT,
  /** Changed settings cause a refill only if they give the window more space (window/refill.ts). */
  refillOnlyWithRoom: ROOM_FORMAT,

  /** A user's message with both tool results and text is not a question (src/messages/turns.ts). */
  remarks: TURN_FORMAT,
  /** Messages are the same if their JSON values are (src/messages/turns.ts). */
  sameAsJson: TURN_FORMAT,
  /** Every message that is stored again keeps its author (commands/people/original-authors.ts). */
  allCopiesKeepAuthors: TURN_FORMAT,
  /**
   * A draft without an author belongs to everyone whose question it answers
   * (commands/people/unfinished-answers.ts).
   */
  draftsOfAllAskers: TURN_FORMAT,
  /**
   * An answer without an author that is copied or stored late still belongs to the people who asked
   * for it (commands/people/moved-answers.ts).
   */
  carriedAskers: TURN_FORMAT,
  /**
   * A step of a person's erasure also erases the answers to that person that were stored after the
   * proposer read the log (commands/people/erase-person.ts).
   */
  erasureOfUnread: TURN_FORMAT,
  /** Reusing another person's Idempotency-Key is a conflict (commands/people/keys-of-others.ts). */
  keysOfOnePerson: TURN_FORMAT,
  /** An erased message keeps its kind, and a question its author (commands/people/skeletons.ts). */
  skeletons: TURN_FORMAT,
  /**
   * A gateway turn is refused if the settings' revision or the checksum key that it was planned
   * with is outdated. It runs no empty `put` for that check (commands/calls.ts).
   */
  checkedPlans: TURN_FORMAT,
  /** The open draft of a turn is stored in the list of drafts (draft-rows.ts). */
  turnDraftInList: TURN_FORMAT,
  /**
   * The command that ends a call captures the window for the usage report before it stores the
   * answer, so that the window need not be rebuilt from rows (commands/calls.ts).
   */
  reportOfPresentWindow: TURN_FORMAT,

  /** An erasure needs only one fence, because leaders obey the fences that they have proposed. */
  singleFence: CHOICE_FORMAT,
  /** The cluster keeps a register of erased people (people/erased-people.ts). */
  erasedPeople: CHOICE_FORMAT,
  /**
   * The `put` within a model call follows the call's format. Before, it followed CALL_FORMAT, and so
   * did not record that the default budget was chosen (commands/put.ts).
   */
  settingsOfCalls: CHOICE_FORMAT,
  /** With `tool` among its kinds, skip_parts takes out the calls and results of every layout. */
  skipAllTools: CHOICE_FORMAT,
  /** An edit counts only the messages that it affects, however large its unit (window/recount.ts). */
  localRecounts: CHOICE_FORMAT,
  /**
   * The policy runs after the last edit of a command, and not after each. Edits that have searched
   * long for the floor leave that to a refill (commands/edit-messages.ts).
   */
  oneCutPerCommand: CHOICE_FORMAT,
  /**
   * The settings store who has set each, so it is no longer inferred from values
   * (default-settings.ts).
   */
  storedSetters: CHOICE_FORMAT,
  /** Messages are compared by their hashes, and never parsed (turns/same-messages.ts). */
  sameByHash: CHOICE_FORMAT,
  /**
   * A rewind over many cuts reads its window in place of the cuts (window/far-rewind.ts). Any rewind
   * recounts only edited messages, and reopens a limited number of calls (commands/edit-messages.ts).
   */
  boundedRewinds: CHOICE_FORMAT,
  /**
   * Withdrawing a replacement reads only the messages that its cut can keep (commands/compact.ts).
   */
  boundedWithdrawals: CHOICE_FORMAT,
  /**
   * A usage report for very many messages is assumed to fill the budget
   * (commands/usage-reports.ts).
   */
  boundedReports: CHOICE_FORMAT,
  /** Rows store who has edited, voted or set metadata, for her erasure (people/contributions.ts). */
  contributions: CHOICE_FORMAT,
  /** A purged header keeps a hash of its owner (people/family.ts), and `erase_copied` and `mark` exist. */
  familyOwners: CHOICE_FORMAT,
  /** An erasure keeps the marks of all answers that it does not erase (answer-marks.ts). */
  marksOfKeptAnswers: CHOICE_FORMAT,
  /** A restore brings back the marks of its context (commands/restore.ts). */
  restoredMarks: CHOICE_FORMAT,
  /** Fences and the fingerprints of a purge cover fields that the index lacks (metadata-index.ts). */
  erasureByAllFields: CHOICE_FORMAT,
  /** Cuts keep open calls, directives and an agent's task (src/messages/must-keep.ts). */
  keptByCuts: CHOICE_FORMAT,
  /**
   * A summary that was made of a request may replace all earlier ones, and any erasure withdraws it
   * (commands/summarise.ts, commands/erase-replacements.ts).
   */
  summariesOfRequests: CHOICE_FORMAT,
  /** A turn that removes another person's message is refused (commands/people/others-messages.ts). */
  callsSpareOthers: CHOICE_FORMAT,
  /** The end of a failed call may put back what the call has removed (commands/put-back.ts). */
  putBack: CHOICE_FORMAT,
  /** A shared context loses the `user_id` that the gateway added (commands/people/added-user.ts). */
  roomsWithoutUser: CHOICE_FORMAT,
  /** The `author` of any new message counts for owner and fences (commands/people/owner.ts). */
  givenAuthors: CHOICE_FORMAT,
  /** A nameless answer after one with an author may be an announcement (window/authored.ts). */
  announcements: CHOICE_FORMAT,
  /** Edits that shrink messages count towards a refill (window/refill.ts). */
  refillAfterEdits: CHOICE_FORMAT,
  /** An edit withdraws a compaction that replaced its message (window/outdated-replacements.ts). */
  outdatedReplacements: CHOICE_FORMAT,
  /** Calls through the gateway have records, and `call_import` exists (calls/request-rows.ts). */
  callRecords: CHOICE_FORMAT,

  /** The messages of a withdrawn compaction return in a refill (window/refill.ts). */
  refillAfterWithdrawal: WRITER_FORMAT,
  /** An erasure names a room whose summary instructions its person has set (people/leftovers.ts). */
  instructionTraces: WRITER_FORMAT,
} as const;

export type Rule = keyof typeof FIRST_FORMAT;

/** Whether the rule applies to a command that was encoded in `format`. */
export function hasRule(format: number, rule: Rule): boolean {
  return format >= FIRST_FORMAT[rule];
}

export function firstFormatOf(rule: Rule): number {
  return FIRST_FORMAT[rule];
}

/**
 * The format of a step of another command (commands/transaction.ts). Steps began with CALL_FORMAT.
 * A delayed command of an older format may still end a model call, and its steps need those rules.
 */
export function stepFormat(format: number): number {
  return Math.max(format, CALL_FORMAT);
}
