/**
 * Tracks who has written in a context. Runs after each client command, and updates the owner
 * (owner.ts) and the index of the other authors (records/people/authors.ts). An append by the owner
 * adds no author row.
 */
import { equalBytes } from '../../../base/codec.ts';
import { rangesOf, type SeqRanges } from '../../../base/seq-ranges.ts';
import { isVisible } from '../../records/context-record.ts';
import type { CommandOf } from '../../records/commands.ts';
import { hasRule } from '../../records/format-rules.ts';
import { listDrafts } from '../../records/draft-rows.ts';
import { decodeMessageRow, EDITS_MAX } from '../../records/message.ts';
import type { Reply } from '../../records/outcome.ts';
import { authorRemoval, authorRowIndexing, authorWrites } from '../../records/people/authors.ts';
import {
  NEVER,
  personInKey,
  readAuthor,
  tracesOf,
  withTraces,
  type Traces,
} from '../../records/people/authors.ts';
import { contributorsIn } from '../../records/people/contributions.ts';
import { afterMetadata, mayGetOwner, ownershipOf } from '../../records/people/ownership.ts';
import { personOf, UNOWNED, type Ownership } from '../../records/people/ownership.ts';
import type { Write } from '../../records/tables.ts';
import { addedQuestions, addedRows, draftOf, hadQuestion, isAuthored } from './change.ts';
import { senderOf, storeOwnership, writersOf, type Change } from './change.ts';
import { firstSpeakerAfter, lastAskerOf } from './earlier-rules.ts';
import { ownerAfter } from './owner.ts';
import { indexedConfig } from '../purge.ts';
import type { Transaction } from '../transaction.ts';

/**
 * Why a person gets an author row. A `formerOwner` may have written anything in the context so far.
 * A `visitor` has sent a command, such as a vote, but has written no message.
 */
type AuthorKind = 'writer' | 'formerOwner' | 'visitor';

/** Stores the header unchanged, so that `notePeople` follows, if the history is still current. */
export function repeatHistory(tx: Transaction, { lastSeq }: CommandOf<'repeat_history'>): Reply {
  const { header } = tx;
  if (isVisible(header) && header.lastSeq === lastSeq) tx.setHeader(header);
  return { ok: true, type: 'repeat_history' };
}

export function notePeople(tx: Transaction): void {
  const { stored, command, stampMs, format, header, newConfig } = tx;
  const { context, origin, type } = command;
  if (tx.writes.length === 0 || header === undefined) return;
  if (origin === undefined && type !== 'restore' && newConfig?.ownership === undefined) return;
  // These two commands update the ownership themselves (erase-person.ts).
  if (tx.has('roomOwners') && (type === 'purge_owned' || type === 'erase_author')) return;
  const headerBefore = stored.header(context);
  const configBefore = stored.config(context);
  // `Rows.config` hides the settings of an unfinished fork or restore.
  const config = newConfig ?? configBefore ?? indexedConfig(tx.rows, context);
  if (config === null) return;
  const entry = { command, stampMs, format, writes: [...tx.writes], newConfig };
  const change = { ...entry, stored, headerBefore, configBefore, header, config };
  // A backup contains the ownership, so a restore only has to rebuild the index of authors.
  if (type === 'restore') tx.write(indexOfRestored(change));
  else if (!concernsNobody(change)) recordOwnerAndAuthors(tx, change);
}

/** Fast path for writes that cannot change the ownership, such as an anonymous append. */
function concernsNobody({ command, writes, newConfig, config, format }: Change): boolean {
  if (command.origin?.person || command.type === 'draft_open') return false;
  const { owner, basis, asker } = config.ownership ?? UNOWNED;
  if (newConfig !== null || basis === 'history') return false;
  const isAlone = owner !== '' && (basis === 'alone' || basis === 'first');
  if (hasRule(format, 'roomOwners') && (isAlone || asker !== undefined)) return false;
  return !writes.some(isAuthored);
}

/**
 * Indexes the authors in a restore step. An author row that the step itself restores is kept as it
 * is. The rows of other authors are derived from the restored messages.
 */
function indexOfRestored(change: Change): Write[] {
  const { stored, command, writes, config } = change;
  const { ownership = UNOWNED } = config;
  const restored = writes.filter(({ table }) => table === 'author');
  const restoredPeople = new Set(restored.map(({ key }) => personInKey(key)));
  const authors = writersOf(change, ownership).filter(
    (person) => person !== ownership.owner && !restoredPeople.has(person),
  );
  return [
    ...restored.flatMap(({ key }) => authorRowIndexing(stored, command.context, key)),
    ...authors.flatMap((person) => noteAuthor(change, { person, kind: 'writer' })),
  ];
}

function recordOwnerAndAuthors(tx: Transaction, change: Change): void {
  const { stored, command, header, config, format } = change;
  const earlier = earlierOwnership(change);
  const named = withMetadata(change, earlier);
  const drafter = drafterOf(change);
  const writers = [...writersOf(change, named), ...(drafter === '' ? [] : [drafter])];
  const decided = hasRule(format, 'roomOwners')
    ? ownerAfter(change, named)
    : firstSpeakerAfter(change, named, writers);
  const merged = named.merges === earlier.merges ? undefined : named.merges.at(-1)?.from;
  const authors = authorsOf(change, { earlier, decided, writers, merged });
  const ownership =
    authors.size > 0 && !decided.hasAuthors ? { ...decided, hasAuthors: true } : decided;

  const writes = noteAuthors(change, earlier, authors);
  if (merged !== undefined && !authors.has(merged))
    writes.push(...authorRemoval(stored, command.context, merged));
  tx.write(writes);
  const isJoined = writes.some(({ table }) => table === 'metadata');
  const isStored = ownership === earlier && config.ownership !== undefined;
  // Opening a draft sets no header. But the change feed reports a new author, and the caches accept
  // new settings, only together with a header.
  if (isJoined || !isStored) tx.setHeader(header);
  if (isStored) return;
  tx.dropWrites('config');
  storeOwnership(tx, config, ownership);
}

/**
 * The person whose draft the command opens, or ''. For drafts without an author, see
 * unfinished-answers.ts.
 */
function drafterOf(change: Change): string {
  if (draftOf(change.command) === null) return '';
  const sender = senderOf(change);
  return sender !== '' || hasRule(change.format, 'draftsOfAllAskers')
    ? sender
    : lastAskerOf(change);
}

function earlierOwnership({ command, configBefore, config }: Change): Ownership {
  if (configBefore !== undefined) return ownershipOf(configBefore);
  // A new fork starts with the ownership of its source, which the fork's settings carry.
  return command.type === 'copy' ? ownershipOf(config) : UNOWNED;
}

function changesMetadata({ command, newConfig, configBefore }: Change): boolean {
  if (command.type === 'copy' || newConfig === null) return false;
  return !configBefore || !equalBytes(configBefore.metadataText, newConfig.metadataText);
}

function withMetadata(change: Change, earlier: Ownership): Ownership {
  const { command, config, configBefore, stampMs } = change;
  if (!changesMetadata(change)) return earlier;
  const metadata = { before: configBefore?.metadataText ?? null, after: config.metadataText };
  const by = command.type === 'call_begin' ? 'gateway' : 'program';
  return afterMetadata(earlier, { ...metadata, by, stampMs });
}

interface Decision {
  readonly earlier: Ownership;
  readonly decided: Ownership;
  readonly writers: readonly string[];
  /** The former `user_id`, if the command merges that account into another one. */
  readonly merged: string | undefined;
}

/** The people whose author rows the command creates or updates. */
function authorsOf(change: Change, decision: Decision): Map<string, AuthorKind> {
  const { earlier, decided, writers, merged } = decision;
  const former = formerOwnerOf(change, decision);
  const sender = senderOf(change);
  const hasRoomRules = hasRule(change.format, 'roomOwners');
  // A sender is listed even without a message. The Raft entry contains the sender's id, and only an
  // erasure in this context removes it, so the sender's erasure must find the context.
  const isVisit = hasRoomRules
    ? change.command.type !== 'repeat_history' && sender !== merged
    : change.command.type === 'copy';
  const authors = new Map<string, AuthorKind>();
  for (const person of [former, isVisit ? sender : '', ...writers]) {
    if (person === '' || person === decided.owner) continue;
    const kind = writers.includes(person) ? 'writer' : 'visitor';
    authors.set(person, person === former ? 'formerOwner' : kind);
  }
  for (const person of copiedContributors(change)) {
    if (person !== decided.owner && !authors.has(person)) authors.set(person, 'visitor');
  }
  // The owner of a fork may edit copied messages of other people, and later lose the ownership. An
  // author row records those edits for the owner too.
  const mayEditOthers = hasRoomRules && sender !== '' && !authors.has(sender) && earlier.hasAuthors;
  if (mayEditOthers && editedBySender(change, decided).length > 0) authors.set(sender, 'visitor');
  return authors;
}

/**
 * The people without an author row whose contributions the command has copied, as a fork does. An
 * edit or a vote adds only its sender.
 */
function copiedContributors(change: Change): string[] {
  const { stored, command, config } = change;
  const { contributors = [] } = command.type === 'copy' ? config : {};
  const inRows = addedRows(change).flatMap(contributorsIn);
  const people = new Set([...contributors.map(({ person }) => person), ...inRows]);
  return [...people].filter((person) => readAuthor(stored, command.context, person) === null);
}

/**
 * The person who does not own the context after the command, but may have written its messages that
 * have no author; usually the previous owner. '' if there is none.
 */
function formerOwnerOf(change: Change, { earlier, decided, merged }: Decision): string {
  const { command, format, header, headerBefore } = change;
  const { owner, basis, asker = '' } = earlier;
  if (hasRule(format, 'roomOwners') && owner === '') {
    // A context may have lost its owner only because somebody else voted in it. Its messages
    // without an author may still be by the sender who now repeats its history or, in a new fork,
    // by the only asker of the source.
    if (command.type === 'repeat_history') return senderOf(change);
    return command.type === 'copy' && headerBefore === undefined ? asker : '';
  }
  if (owner === decided.owner || owner === merged) return '';
  if (basis !== 'history') return owner;
  // The ownership was a guess: the owner's request had the same history as this anonymous context.
  // A new owner or a further message disproves the guess. The chat was then somebody else's, and
  // the guessed owner has written nothing in it.
  const isRefuted = decided.owner !== '' || header.lastSeq !== headerBefore?.lastSeq;
  return hasRule(format, 'roomOwners') && !isRefuted ? owner : '';
}

interface Noted {
  readonly person: string;
  readonly kind: AuthorKind;
  /** The traces that this command adds to the person's row. */
  readonly traces?: Traces;
}

function noteAuthors(
  change: Change,
  earlier: Ownership,
  authors: ReadonlyMap<string, AuthorKind>,
): Write[] {
  if (authors.size === 0) return [];
  const firstAsker = firstAskerOf(change, earlier);
  return [...authors].flatMap(([person, kind]) => {
    if (!hasRule(change.format, 'authorTraces')) return noteAuthor(change, { person, kind });
    const isSender = person === senderOf(change);
    const isCreator = isSender && change.headerBefore === undefined;
    // A backend may derive a title or a post from the words of the person who opened the context.
    // So erasing an opener reports possible leftovers if the context has such words without an
    // author (records/people/leftovers.ts, window/authored.ts).
    const traces = {
      isOpener: kind === 'formerOwner' || isCreator || person === firstAsker,
      hasSetMetadata: isSender && (setsAnonymousMetadata(change) || setsInstructions(change)),
      edited: isSender ? editedBySender(change, earlier) : [],
    };
    return noteAuthor(change, { person, kind, traces });
  });
}

function setsAnonymousMetadata(change: Change): boolean {
  if (hasRule(change.format, 'contributions')) return false;
  return change.command.type === 'put' && changesMetadata(change);
}

/** The instructions for summaries are the only setting with words, and store no writer. */
function setsInstructions({ format, command, newConfig, configBefore }: Change): boolean {
  if (!hasRule(format, 'instructionTraces') || command.type === 'copy') return false;
  const instructions = newConfig?.policy.summary?.instructions;
  return Boolean(instructions) && instructions !== configBefore?.policy.summary?.instructions;
}

/** The person who asks the context's first question in this command, or ''. */
function firstAskerOf(change: Change, earlier: Ownership): string {
  const question = addedQuestions(change).find(({ author }) => author !== '');
  if (question === undefined) return '';
  return mayGetOwner(earlier) || !hadQuestion(change) ? personOf(question, earlier) : '';
}

/** Others' messages that the command replaces or votes on, unless their rows store the sender. */
function editedBySender(change: Change, ownership: Ownership): SeqRanges {
  const { stored, command, writes, format } = change;
  if (hasRule(format, 'contributions')) return [];
  const formers = writes.filter(({ table, value }) => table === 'former' && value !== null);
  const seqs = formers.map(({ key }) => Math.floor(Number(key) / EDITS_MAX));
  const isAnothers = (seq: number): boolean => {
    const row = decodeMessageRow(stored.get('message', command.context, seq));
    return row !== null && personOf(row, ownership) !== senderOf(change);
  };
  return rangesOf([...new Set(seqs)].filter(isAnothers).toSorted((a, b) => a - b));
}

function noteAuthor(change: Change, { person, kind, traces }: Noted): Write[] {
  const { stored, command, header, headerBefore: before } = change;
  const { context } = command;
  const wasOwner = kind === 'formerOwner';
  const known = readAuthor(stored, context, person);
  const { open } = listDrafts(stored, context);
  const drafts = open.filter((id) => wasOwner || known?.drafts.includes(id));
  const opened = drafterOf(change) === person ? draftOf(command) : null;
  const writesFrom = wasOwner || !isVisible(before) ? 1 : before.version + 1;
  const firstVersion = kind === 'visitor' ? NEVER : writesFrom;
  const allTraces = traces === undefined ? known?.traces : withTraces(tracesOf(known), traces);
  const author = {
    firstVersion: Math.min(firstVersion, known?.firstVersion ?? firstVersion),
    lastVersion: header.version,
    drafts: opened === null ? drafts : [...drafts, opened],
    ...(allTraces && { traces: allTraces }),
  };
  return authorWrites(stored, { context, person }, author);
}
