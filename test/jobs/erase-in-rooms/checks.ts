/** Compares what a node shows of a room with the oracle's verdicts, before and after an erasure. */
import { markersIn } from './layouts.ts';
import { NOBODY, type Draft, type Entry, type Verdict } from './oracle.ts';
import { tryToFinish } from './steps.ts';
import { nameOf, type StoredMessage, type Story } from './story.ts';

export interface Erasure {
  readonly person: string;
  /** `leftovers_of` lists the room. */
  readonly isNamed: boolean;
}

/** Reads that must not show words which the log has lost. */
const OTHER_READS = ['', '/tail?limit=1000', '/context?full=true', '/find?q=note&limit=100'];

/** A wrong share does not end the story, so that its report shows what the erasure then does. */
export async function checkShare(story: Story, person: string): Promise<void> {
  const { room } = story;
  const { share, seqs = [] }: { share: string; seqs?: number[] } = JSON.parse(
    (await story.ok(`GET /share?user=${person}`)).text,
  );
  const wrong = (what: string) =>
    story.violations.push(`wrong share: that of ${nameOf(person)} ${what}`);
  if (share === 'whole') wrong('is the whole room');
  for (const entry of room.log.filter(({ isErased }) => !isErased)) {
    const verdict = room.verdictOn(entry, person);
    const isListed = seqs.includes(entry.seq);
    if (verdict === 'gone' && entry.place === 'current' && !isListed)
      wrong(`lacks message ${entry.seq}`);
    if (verdict === 'kept' && isListed) wrong(`has message ${entry.seq}`);
  }
}

function mustBeGone(verdict: Verdict, { isNamed }: Erasure): boolean {
  return verdict === 'gone' || (verdict === 'gone or named' && !isNamed);
}

function leftKind(verdict: Verdict, isAuthor: boolean): string {
  if (verdict === 'gone or named') return 'words in doubt are left, and the room is not named';
  return isAuthor ? 'her words are left' : 'an answer to her is left';
}

/** `versions`: its current and former contents. */
function checkHistory(story: Story, erasure: Erasure, entry: Entry, versions: string): void {
  const { person } = erasure;
  for (const word of entry.words) {
    const verdict = story.room.verdictOn(entry, person, word);
    const isThere = versions.includes(word.marker);
    if (isThere && mustBeGone(verdict, erasure))
      return story.violate(leftKind(verdict, entry.author === person), `message ${entry.seq}`);
    if (!isThere && verdict === 'kept')
      return story.violate("another's words are erased", `message ${entry.seq}`);
  }
}

function checkCurrent(story: Story, entry: Entry, stored: StoredMessage | undefined): void {
  if (stored === undefined) return story.violate('a message is hidden', `message ${entry.seq}`);
  const author = stored.author ?? NOBODY;
  if (author === entry.author) return;
  const detail = `message ${entry.seq} is by ${nameOf(author)}, not ${nameOf(entry.author)}`;
  story.violate('wrong author', detail);
}

/** Returns the messages that are gone, those removed with her edit, and the markers that are left. */
async function checkLog(story: Story, erasure: Erasure) {
  const [history, current] = await Promise.all([story.messages('include=all'), story.messages('')]);
  const lost: Entry[] = [];
  const removed: Entry[] = [];
  for (const entry of story.room.log) {
    const versions = JSON.stringify(history.filter(({ seq }) => seq === entry.seq));
    const stored = current.find(({ seq }) => seq === entry.seq);
    checkHistory(story, erasure, entry, versions);
    if (markersIn(versions).length === 0) lost.push(entry);
    else if (story.room.endsWithEditOf(entry, erasure.person)) {
      if (stored !== undefined) story.violate('replaced words return', `message ${entry.seq}`);
      removed.push(entry);
    } else if (entry.place === 'current') checkCurrent(story, entry, stored);
  }
  for (const { seq, author } of history) {
    if (author === erasure.person) story.violate('her id is left', `message ${seq}`);
    if (seq > story.room.lastSeq) story.violate('a message is unexpected', `message ${seq}`);
  }
  return { lost, removed, left: markersIn(JSON.stringify(history)) };
}

async function checkOtherReads(story: Story, left: readonly string[]): Promise<void> {
  for (const path of OTHER_READS) {
    const { text } = await story.ok(`GET ${path}`);
    const erased = markersIn(text).filter((marker) => !left.includes(marker));
    if (erased.length > 0) story.violate('erased words are readable', `${path} has ${erased}`);
  }
}

/** The stream of an ended draft ends by itself. */
async function hasChunk(story: Story, draft: Draft): Promise<boolean> {
  const { text } = await story.send(`GET /drafts/${draft.id}/stream?offset=0`);
  return text.includes(draft.chunk);
}

/** Returns the drafts that were open, and that the erasure had to end. */
async function checkDrafts(story: Story, erasure: Erasure): Promise<Draft[]> {
  const { text: listing } = await story.ok('GET /drafts');
  const hers: Draft[] = [];
  for (const draft of story.room.drafts) {
    const verdict = story.room.verdictOnDraft(draft, erasure.person);
    const isListed = listing.includes(`"${draft.id}"`);
    if (verdict === 'kept' && !isListed) story.violate("another's draft is ended", draft.id);
    if (mustBeGone(verdict, erasure)) {
      if (draft.isOpen) hers.push(draft);
      if (isListed || (await hasChunk(story, draft)))
        story.violate('a draft for her is readable', draft.id);
    }
    if (draft.isOpen && !isListed) story.note(`the draft ${draft.id} has ended`);
    draft.isOpen = isListed;
  }
  return hers;
}

/** Checks the room, tells the oracle what is gone, and lets her drafts and a running call try to end. */
export async function checkErasure(story: Story, erasure: Erasure): Promise<void> {
  const { room } = story;
  const { person, isNamed } = erasure;
  story.note(`ERASURE of ${nameOf(person)}, which ${isNamed ? 'names' : 'does not name'} the room`);
  if (isNamed && !room.mayBeNamed(person))
    story.violate('the room is named needlessly', 'nothing is in doubt');
  const { lost, removed, left } = await checkLog(story, erasure);
  await checkOtherReads(story, left);
  for (const entry of removed) room.remove(entry);
  const hers = await checkDrafts(story, erasure);
  const taken = lost.filter(({ isErased }) => !isErased).map(({ seq }) => seq);
  story.note(`it takes ${taken.join(', ') || 'nothing'}`);
  room.recordErasure(person, lost);

  await story.endCall?.(person);
  for (const draft of hers) {
    if (await tryToFinish(story, draft))
      story.violate('an answer to her is stored after her erasure', `the draft ${draft.id}`);
  }
}
