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

const FIRST_FORMAT = {
  /** A window keeps its floor, and is refilled (window/floor.ts, window/refill.ts). */
  windowFloor: FLOOR_FORMAT,
  /** A `put` for the revision 0 may create its context. */
  putIfAbsent: FLOOR_FORMAT,
  /** A purge leaves fingerprints of the metadata, by which a repeated erasure finds it. */
  purgeFingerprints: FLOOR_FORMAT,

  /** Work for an earlier life of an id is refused, and a later life reuses no version. */
  separateLives: LIFE_FORMAT,
  /** A write is judged before its files are stored. */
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
  /** A cost without a model gets that of the context's present settings. */
  presentModelInCosts: LIFE_FORMAT,
  /** The purge of an unfinished fork or restore removes it from the index. */
  unindexUnfinished: LIFE_FORMAT,

  /** The costs of a purged context move to the ledger (calls/ledger.ts). */
  ledger: CALL_FORMAT,
  /** A former content shares unchanged parts with an earlier one (past-messages.ts). */
  sharedFormerParts: CALL_FORMAT,
  /** An erasure also takes the compactions that may quote it (commands/erase-replacements.ts). */
  erasedCompactions: CALL_FORMAT,

  /** Each application has a ledger of its own. */
  appLedgers: FACTS_FORMAT,
  /** The window of a gateway's turn keeps its tasks (window/first-messages.ts). */
  keptTasks: FACTS_FORMAT,
  /** A purged context keeps its age, and an expired one is cleaned later (retention.ts). */
  stagedRetention: FACTS_FORMAT,
  /** The settings tell that somebody has chosen the default budget. */
  chosenDefaultBudget: FACTS_FORMAT,
  /** A restored header keeps its branches and its other fields of this format. */
  restoredBranches: FACTS_FORMAT,

  /** Tasks leave a window in their order (window/tasks.ts). */
  taskOrder: POSITION_FORMAT,
  /** The settings have an owner (people/ownership.ts). */
  ownership: POSITION_FORMAT,
  /** A complete erasure stays listed, so that it can be repeated in the archive (erasures.ts). */
  listedErasures: POSITION_FORMAT,
  /** An erasure spares the marks of earlier answers (answer-marks.ts). */
  sparedMarks: POSITION_FORMAT,
  /** A purged context keeps the first of its family. */
  purgedFamily: POSITION_FORMAT,
  /** A cold context is deleted without its cold copy. */
  coldDelete: POSITION_FORMAT,
  /** The header has the Raft index of its last change (commands/feed-events.ts). */
  changeIndex: POSITION_FORMAT,
  /** A restored header keeps the order of its tasks and its other fields of this format. */
  restoredTaskOrder: POSITION_FORMAT,

  /** The owner is decided by commands/people/owner.ts, and is no longer the first speaker. */
  roomOwners: ROOM_FORMAT,
  /** An author's row says where else her words may be (people/authors.ts). */
  authorTraces: ROOM_FORMAT,
  /** An edit leaves a message its author's. */
  editsKeepAuthors: ROOM_FORMAT,
  /** The people who lose a context are noted for their feeds (people/departures.ts). */
  departures: ROOM_FORMAT,
  /** The record of a call tells who made it (people/callers.ts). */
  callers: ROOM_FORMAT,
  /** A change of its question ends a draft (commands/withdrawn-questions.ts). */
  withdrawnQuestions: ROOM_FORMAT,
  /** A change of settings that leaves no more room causes no refill (window/refill.ts). */
  refillOnlyWithRoom: ROOM_FORMAT,

  /** A tool result with text is no question (src/messages/turns.ts). */
  remarks: TURN_FORMAT,
  /** Messages are the same if their JSON values are (src/messages/turns.ts). */
  sameAsJson: TURN_FORMAT,
  /** Every message that is stored again keeps its author (commands/people/original-authors.ts). */
  allCopiesKeepAuthors: TURN_FORMAT,
  /** A nameless draft belongs to all its askers (commands/people/unfinished-answers.ts). */
  draftsOfAllAskers: TURN_FORMAT,
  /** A nameless answer that is stored elsewhere keeps its askers (commands/people/moved-answers.ts). */
  carriedAskers: TURN_FORMAT,
  /** A step of her erasure also takes the answers that came after its read (erase-person.ts). */
  erasureOfUnread: TURN_FORMAT,
  /** Another person's Idempotency-Key is a conflict (commands/people/keys-of-others.ts). */
  keysOfOnePerson: TURN_FORMAT,
  /** An erased message keeps its kind, and a question its author (commands/people/skeletons.ts). */
  skeletons: TURN_FORMAT,
  /** A turn checks the revision without a `put`, and also its checksum key (commands/calls.ts). */
  checkedPlans: TURN_FORMAT,
  /** The open draft of a turn is stored in the list of drafts (draft-rows.ts). */
  turnDraftInList: TURN_FORMAT,
  /** The end of a call takes the window of its report before it stores the answer (commands/calls.ts). */
  reportOfPresentWindow: TURN_FORMAT,
} as const;

export type Rule = keyof typeof FIRST_FORMAT;

/** `format`: that of the encoded command. */
export function hasRule(format: number, rule: Rule): boolean {
  return format >= FIRST_FORMAT[rule];
}

export function firstFormatOf(rule: Rule): number {
  return FIRST_FORMAT[rule];
}
