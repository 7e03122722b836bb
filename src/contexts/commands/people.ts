/**
 * Notes who has written. It follows each command of a client, reads the authors from the rows that
 * the command wrote, and updates the owner (records/people/ownership.ts) and the index of the others
 * (records/people/authors.ts). A write of the owner adds no row.
 */
import { equalBytes } from '../../base/codec.ts';
import { seqsOf } from '../../base/seq-ranges.ts';
import { authorRemoval, authorWrites, readAuthor } from '../records/people/authors.ts';
import type { Command } from '../records/commands.ts';
import { decodeConfig, encodeConfig, isVisible } from '../records/context-record.ts';
import type { ContextConfig, ContextHeader } from '../records/context-record.ts';
import { listDrafts } from '../records/draft-rows.ts';
import { decodeMessageRow, hasAuthor } from '../records/message.ts';
import { indexWrites } from '../records/metadata-index.ts';
import type { Outcome } from '../records/outcome.ts';
import { afterMetadata, mayGetOwner, ownedBy, ownershipOf } from '../records/people/ownership.ts';
import { personOf, UNOWNED, type Ownership } from '../records/people/ownership.ts';
import { Removals } from '../records/past-messages.ts';
import type { Rows, Table, Write } from '../records/tables.ts';

const MESSAGE_TABLES: ReadonlySet<Table> = new Set(['message', 'former', 'replacement']);
/** Messages after the system prompt that are searched for a question. Beyond them, one is assumed. */
const GREETINGS_MAX = 16;
/** The newest messages, which are searched for the question of a draft. */
const STEPS_MAX = 64;
/** Above all versions. */
const NEVER = Number.MAX_SAFE_INTEGER;

interface Applied {
  readonly command: Command;
  readonly outcome: Outcome;
  readonly stampMs: number;
}

interface Change extends Applied {
  /** The rows before the command. */
  readonly stored: Rows;
  /** Absent for a new context, and for an unfinished fork or restore. */
  readonly configBefore: ContextConfig | undefined;
  /** After the command. */
  readonly header: ContextHeader;
  readonly config: ContextConfig;
}

export function withPeople(stored: Rows, applied: Applied): Outcome {
  const { command, outcome } = applied;
  const { context, origin, type } = command;
  if (!outcome.reply.ok || outcome.writes.length === 0) return outcome;
  if (origin === undefined && type !== 'restore' && outcome.config?.ownership === undefined)
    return outcome;
  const header = outcome.header ?? stored.header(context);
  const configBefore = stored.config(context);
  const config = outcome.config ?? configBefore ?? hiddenConfig(stored, applied);
  if (header === undefined || config === null) return outcome;
  const change = { ...applied, stored, configBefore, header, config };
  // A backup has the ownership already, but not the index.
  if (type === 'restore') return withIndexed(change);
  return concernsNobody(change) ? outcome : withOwner(change);
}

/** Fast path for writes that cannot change the ownership, such as an anonymous append. */
function concernsNobody({ command, outcome, config }: Change): boolean {
  if (command.origin?.person || command.type === 'draft_open') return false;
  if (outcome.config !== null || config.ownership?.basis === 'history') return false;
  return !outcome.writes.some(isAuthored);
}

/** The settings of an unfinished fork or restore, which `Rows.config` hides. */
function hiddenConfig(stored: Rows, { command, outcome }: Applied): ContextConfig | null {
  return decodeConfig(after(stored, outcome.writes).get('config', command.context, ''));
}

/** Overlay of pending writes. `withWrites` ignores the context, so index terms would collide. */
function after(stored: Rows, writes: readonly Write[]): Pick<Rows, 'get'> {
  return {
    get(table, context, key) {
      const last = writes.findLast(
        (w) => w.table === table && w.context === context && w.key === key,
      );
      return last === undefined ? stored.get(table, context, key) : (last.value ?? undefined);
    },
  };
}

function withIndexed(change: Change): Outcome {
  const { outcome, config } = change;
  const { ownership = UNOWNED } = config;
  const authors = writersOf(change, ownership).filter((person) => person !== ownership.owner);
  return withAdded(
    outcome,
    authors.flatMap((person) => noteAuthor(change, person, 'writer')),
  );
}

function withAdded(outcome: Outcome, writes: readonly Write[]): Outcome {
  return writes.length === 0 ? outcome : { ...outcome, writes: [...outcome.writes, ...writes] };
}

function withOwner(change: Change): Outcome {
  const { stored, command, outcome, config } = change;
  const earlier = earlierOwnership(change);
  const named = withMetadata(change, earlier);
  const writers = writersOf(change, named);
  let ownership = withFirst(change, named, writers[0]);
  const others = writers.filter((person) => person !== ownership.owner);
  const isShared = others.length > 0 && ownership.basis !== 'named';
  if (isShared && ownership.owner !== '') ownership = { ...ownership, owner: '' };

  const merged = named.merges === earlier.merges ? undefined : named.merges.at(-1)?.from;
  const hasLostIt = earlier.basis !== 'history' && earlier.owner !== ownership.owner;
  const former = hasLostIt && earlier.owner !== merged ? earlier.owner : '';
  // The log has the id of a fork's maker, and only an erasure in this context removes it.
  const maker = command.type === 'copy' ? (command.origin?.person ?? '') : '';
  // One request, such as an import, may name the owner and others at once.
  const people = [former, maker, ...writers];
  const authors = new Set(people.filter((each) => each && each !== ownership.owner));
  if (authors.size > 0 && !ownership.hasAuthors) ownership = { ...ownership, hasAuthors: true };

  const kindOf = (person: string): AuthorKind => {
    if (person === former) return 'formerOwner';
    return writers.includes(person) ? 'writer' : 'maker';
  };
  const writes = [...authors].flatMap((person) => noteAuthor(change, person, kindOf(person)));
  if (merged !== undefined && !authors.has(merged))
    writes.push(...authorRemoval(stored, command.context, merged));
  // The feed reports only outcomes with a header, and the draft of a new author has none.
  const isJoined = writes.some(({ table }) => table === 'metadata');
  const indexed = withAdded(isJoined ? { ...outcome, header: change.header } : outcome, writes);
  const isStored = ownership === earlier && config.ownership !== undefined;
  return isStored ? indexed : withOwnership({ ...change, outcome: indexed }, ownership);
}

function earlierOwnership({ command, configBefore, config }: Change): Ownership {
  if (configBefore !== undefined) return ownershipOf(configBefore);
  // The plan of a fork has that of its source.
  return command.type === 'copy' ? ownershipOf(config) : UNOWNED;
}

function withMetadata(change: Change, earlier: Ownership): Ownership {
  const { command, outcome, configBefore, stampMs } = change;
  if (command.type === 'copy' || outcome.config === null) return earlier;
  const metadata = {
    before: configBefore?.metadataText ?? null,
    after: outcome.config.metadataText,
  };
  if (metadata.before !== null && equalBytes(metadata.before, metadata.after)) return earlier;
  const by = command.type === 'call_begin' ? 'gateway' : 'program';
  return afterMetadata(earlier, { ...metadata, by, stampMs });
}

/** The creator of an unowned context, or the author of its first question, becomes its owner. */
function withFirst(change: Change, ownership: Ownership, writer: string | undefined): Ownership {
  const { stored, command, header } = change;
  if (!mayGetOwner(ownership)) return ownership;
  const sender = command.origin?.person ?? '';
  if (command.type === 'repeat_history') return ownedBy(ownership, sender, 'history');
  const before = stored.header(command.context);
  const asker = writer !== undefined && opensWithoutName(change) ? undefined : writer;
  const first = before === undefined ? sender || asker : asker;
  if (first && (first === ownership.owner || !hasQuestion(stored, command.context, before)))
    return ownedBy(ownership, first, 'first');
  // The chat of another visitor may have had the same history so far.
  const goesOn = isVisible(before) && (writer !== undefined || header.lastSeq > before.lastSeq);
  return goesOn && ownership.owner !== '' ? { ...ownership, owner: '' } : ownership;
}

/** Whether the first question that the command stores has no author, as that of an import may. */
function opensWithoutName({ outcome }: Change): boolean {
  for (const { table, value } of outcome.writes) {
    const row = table === 'message' ? decodeMessageRow(value ?? undefined) : null;
    if (row?.beginsTurn === true) return row.author === '';
  }
  return false;
}

function hasQuestion(rows: Rows, context: string, header: ContextHeader | undefined): boolean {
  if (header === undefined) return false;
  if (header.lastSeq - header.leadingSeq > GREETINGS_MAX) return true;
  for (let seq = header.leadingSeq + 1; seq <= header.lastSeq; seq++) {
    if (decodeMessageRow(rows.get('message', context, seq))?.beginsTurn !== false) return true;
  }
  return false;
}

function isAuthored(write: Write): boolean {
  return MESSAGE_TABLES.has(write.table) && write.value !== null && hasAuthor(write.value);
}

/** The people whose words the command has stored, in the order of their messages. */
function writersOf(change: Change, ownership: Ownership): string[] {
  const writers = new Set<string>();
  for (const write of change.outcome.writes) {
    const row = isAuthored(write) ? decodeMessageRow(write.value ?? undefined) : null;
    if (row !== null) writers.add(personOf(row, ownership));
  }
  const drafter = drafterOf(change);
  if (drafter !== '') writers.add(drafter);
  return [...writers];
}

/** The person whose draft the command opens, or ''. One that names nobody answers the last question. */
function drafterOf({ stored, command, header, config }: Change): string {
  if (draftOf(command) === null) return '';
  const { context, origin, type } = command;
  if (origin?.person) return origin.person;
  const { ownership = UNOWNED } = config;
  if (type !== 'draft_open' || !ownership.hasAuthors) return '';
  const newest = new Removals(stored, context).lastCurrent(header.lastSeq + 1, STEPS_MAX);
  for (const seq of seqsOf(newest).toReversed()) {
    const row = decodeMessageRow(stored.get('message', context, seq));
    if (row?.beginsTurn === true) return personOf(row, ownership);
  }
  return '';
}

/** The draft that the command opens. A call aside stores no text. */
function draftOf(command: Command): string | null {
  if (command.type === 'draft_open') return command.draft;
  return command.type === 'call_begin' && command.turn !== null ? command.call : null;
}

/** A former owner may have written anything so far, and the maker of a fork has written nothing. */
type AuthorKind = 'writer' | 'formerOwner' | 'maker';

function noteAuthor(change: Change, person: string, kind: AuthorKind): Write[] {
  const { stored, command, header } = change;
  const { context } = command;
  const wasOwner = kind === 'formerOwner';
  const known = readAuthor(stored, context, person);
  const before = stored.header(context);
  const { open } = listDrafts(stored, context);
  const drafts = open.filter((id) => wasOwner || known?.drafts.includes(id));
  const opened = drafterOf(change) === person ? draftOf(command) : null;
  const writesFrom = wasOwner || !isVisible(before) ? 1 : before.version + 1;
  const firstVersion = kind === 'maker' ? NEVER : writesFrom;
  const author = {
    firstVersion: Math.min(firstVersion, known?.firstVersion ?? firstVersion),
    lastVersion: header.version,
    drafts: opened === null ? drafts : [...drafts, opened],
  };
  return authorWrites(stored, { context, person }, author);
}

/** The revision of the settings stays: no client has changed them. */
function withOwnership(change: Change, ownership: Ownership): Outcome {
  const { stored, command, outcome, header, config } = change;
  const { context } = command;
  const next = { ...config, ownership };
  const writes = outcome.writes.filter(({ table }) => table !== 'config');
  writes.push({ table: 'config', context, key: '', value: encodeConfig(next) });
  writes.push(...indexWrites(after(stored, writes), context, config, next));
  // Caches take settings only together with a header.
  return { ...outcome, writes, header, config: isVisible(header) ? next : null };
}
