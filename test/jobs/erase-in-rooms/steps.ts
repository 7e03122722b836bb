/** The steps of a story that use the REST API. Each writes to the node, and tells the oracle. */
import * as layouts from './layouts.ts';
import { NOBODY, type Draft, type Entry } from './oracle.ts';
import { messageOf, nameOf, type Content, type Story } from './story.ts';

export type Step = (story: Story) => Promise<unknown>;

const OPEN_DRAFTS_MAX = 3;
/** Rewinds go back by at most so many messages. */
const REWOUND_MAX = 5;

function askAs(story: Story, person: string): Promise<Entry> {
  return story.append(story.newContent(story.pick(layouts.QUESTIONS)), person);
}

export const ask: Step = (story) => askAs(story, story.person());

export const askAnonymously: Step = (story) => askAs(story, NOBODY);

export const answerInText: Step = (story) =>
  story.append(story.newContent(story.pick(layouts.TEXT_ANSWERS)), NOBODY);

export const answer: Step = (story) =>
  story.append(story.newContent(story.pick(layouts.ANSWERS)), story.rarelyPerson(5));

export const turn: Step = async (story) => {
  await ask(story);
  await answerInText(story);
};

export const announce: Step = (story) =>
  story.append(story.newContent(layouts.POST), story.rarelyPerson(2));

export const prompt: Step = (story) =>
  story.append(story.newContent(story.pick(layouts.PROMPTS)), story.rarelyPerson(4));

/** The resident and two others ask, in any order. */
export async function open(story: Story, settings: object): Promise<void> {
  const { resident } = story.site;
  await story.ok('PUT', settings);
  const first = story.person(resident);
  const people = [
    first,
    story.pick(story.site.people.filter((p) => p !== resident && p !== first)),
  ];
  for (const person of people.toSpliced(story.below(3), 0, resident)) {
    const { seq } = await askAs(story, person);
    if (person === resident) story.openingSeq = seq;
    await answerInText(story);
  }
}

/** Somebody may speak while the tool runs, and the loop may stay unfinished. */
export const useTool: Step = async (story) => {
  const { call, result, resultWithText } = story.pick(layouts.TOOLS);
  const callId = story.newId();
  if (!story.oneIn(4)) await ask(story);
  await story.append(story.newContent(call, callId), story.rarelyPerson(6));
  if (story.oneIn(4)) await story.pick([ask, ask, announce])(story);
  const layout = story.pick([result, resultWithText ?? result]);
  await story.append(story.newContent(layout, callId), story.rarelyPerson(3));
  if (!story.oneIn(4)) await answer(story);
};

export const useToolWithText: Step = async (story) => {
  const tools = layouts.TOOLS.filter(({ resultWithText }) => resultWithText);
  const { call, result, resultWithText = result } = story.pick(tools);
  const callId = story.newId();
  await ask(story);
  await story.append(story.newContent(call, callId), NOBODY);
  await story.append(story.newContent(resultWithText, callId), story.rarelyPerson(3));
  await answerInText(story);
};

/** Another person says the words of the last question. */
export const repeatWords: Step = async (story) => {
  const last = story.room.current.findLast(({ kind }) => kind === 'question');
  if (last === undefined) return;
  story.note(`the words of ${last.seq} again:`);
  await story.append({ ...story.contentOf(last), id: undefined }, story.person(last.author));
};

function unprotected(story: Story): Entry[] {
  return story.room.current.filter(({ seq }) => seq !== story.openingSeq);
}

/** Mostly a recent message, since those decide whose the next answer is. */
function targetIn(story: Story): Entry | undefined {
  const entries = unprotected(story).slice(story.oneIn(2) ? -2 : 0);
  return entries[story.below(entries.length)];
}

export const edit: Step = async (story) => {
  const entry = targetIn(story);
  if (entry === undefined) return;
  const by = story.rarelyPerson(2);
  const content = { ...story.contentOf(entry), marker: story.newMarker() };
  const body = layouts.spell({ message: messageOf(content) }, story.spelling());
  story.note(`${nameOf(by)} edits ${entry.seq}`);
  await story.ok(`PUT /messages/${entry.seq}`, body, by);
  story.setContent(entry, content);
  story.room.change(entry, { marker: content.marker, by });
};

export const vote: Step = async (story) => {
  const entry = targetIn(story);
  if (entry === undefined) return;
  const word = { marker: story.newMarker(), by: story.person(), isVote: true } as const;
  story.note(`${nameOf(word.by)} votes on ${entry.seq}`);
  const body = { metadata: { vote: word.marker } };
  await story.ok(`PATCH /messages/${entry.seq}/metadata`, body, word.by);
  story.room.change(entry, word);
};

async function removeEntry(story: Story, entry: Entry, erases: boolean): Promise<void> {
  const by = story.rarelyPerson(2);
  story.note(`${nameOf(by)} ${erases ? 'erases' : 'removes'} ${entry.seq}`);
  await story.ok(`DELETE /messages/${entry.seq}${erases ? '?erase=true' : ''}`, undefined, by);
  story.room.remove(entry);
  if (erases) story.room.erase(entry);
}

/** A removed message may be erased afterwards. */
export const remove: Step = async (story) => {
  const entry = targetIn(story);
  if (entry === undefined) return;
  for (const erases of story.pick([[false], [true], [true], [false, true]]))
    await removeEntry(story, entry, erases);
};

export const eraseQuestion: Step = async (story) => {
  const questions = unprotected(story).filter(({ kind }) => kind === 'question');
  if (questions.length > 0) await removeEntry(story, story.pick(questions), true);
};

interface Resent {
  readonly content: Content;
  /** Unset for a new message. */
  readonly original?: Entry;
}

/** The message with its id or without, or as a new message with the same words and another id. */
function resend(story: Story, original: Entry): Resent {
  const content = story.contentOf(original);
  if (story.hasEqual(original)) return { content, original };
  if (story.oneIn(4)) return { content: { ...content, id: undefined }, original };
  if (content.id !== undefined && story.oneIn(8))
    return { content: { ...content, id: story.newId() } };
  return { content, original };
}

/** Goes back by some messages. `rewrite` gives the messages that replace them. */
async function rewind(story: Story, rewrite: (rewound: Entry[]) => Resent[]): Promise<void> {
  const { room } = story;
  const candidates = room.current.filter(({ seq }) => seq > story.openingSeq);
  const rewound = candidates.slice(-1 - story.below(REWOUND_MAX));
  if (rewound.length === 0) return;
  const toSeq = room.current.at(-rewound.length - 1)?.seq ?? 0;
  const resent = rewrite(rewound);
  const by = story.oneIn(4) ? NOBODY : story.person();
  const erases = story.oneIn(3);
  const spelling = story.spelling();
  const messages = resent.map(({ content }) => layouts.spell(messageOf(content), spelling));
  const field = messages.length > 0 ? `,"messages":[${messages.join()}]` : '';
  story.note(`${nameOf(by)} rewinds to ${toSeq}${erases ? ' with erase' : ''} (${spelling})`);
  await story.ok(`POST /rewind${erases ? '?erase=true' : ''}`, `{"to_seq":${toSeq}${field}}`, by);
  room.rewind(toSeq, erases);
  for (const { content, original } of resent) {
    const seq = room.lastSeq + 1;
    if (original === undefined) {
      story.record(seq, content, by);
      continue;
    }
    story.setContent(room.appendCopy(original, seq, content.marker), content);
    story.note(`${seq}: copy of ${original.seq}, ${content.id ? 'with' : 'without'} id`);
  }
}

/** Stores the last messages again, unchanged. */
export const storeAgain: Step = (story) =>
  rewind(story, (rewound) =>
    rewound.map((original) => ({ content: story.contentOf(original), original })),
  );

/** Puts a message before the last ones, as the AI SDK's adapter puts an answer behind its question. */
export const insert: Step = (story) =>
  rewind(story, (rewound) => {
    const layout = story.pick([layouts.PLAIN_ANSWER, layouts.PLAIN_QUESTION]);
    return [{ content: story.newContent(layout) }, ...rewound.map((each) => resend(story, each))];
  });

export const takeBack: Step = (story) => rewind(story, () => []);

function openDraftsIn(story: Story): Draft[] {
  return story.room.drafts.filter(({ isOpen }) => isOpen);
}

export const openDraft: Step = async (story) => {
  if (openDraftsIn(story).length >= OPEN_DRAFTS_MAX) return;
  for (let i = story.below(3); i > 0; i--) await ask(story);
  const author = story.rarelyPerson(3);
  const id = story.newId();
  const chunk = story.newMarker();
  story.note(`${nameOf(author)} opens the draft ${id}`);
  await story.ok('POST /drafts', { id, ttl_seconds: 3600 }, author);
  await story.ok(`POST /drafts/${id}`, { offset: 0, chunks: [chunk] }, author);
  story.room.openDraft(id, author, chunk);
};

/** Returns whether the node has stored the answer. */
export async function tryToFinish(story: Story, draft: Draft): Promise<boolean> {
  const content = story.newContent(layouts.PLAIN_ANSWER);
  const body = { message: messageOf(content) };
  const { status, json } = await story.send(`POST /drafts/${draft.id}/finish`, body, draft.author);
  if (status >= 300) {
    story.note(`the finish of the draft ${draft.id} gets ${status}`);
    return false;
  }
  const entry = story.room.finishDraft(draft, Number(json['seq']), content.marker);
  story.setContent(entry, content);
  story.note(`${entry.seq}: answer of the draft ${draft.id}`);
  return true;
}

export const finishDraft: Step = async (story) => {
  const drafts = openDraftsIn(story);
  if (drafts.length === 0) return;
  const draft = story.pick(drafts);
  if (await tryToFinish(story, draft)) return;
  if (!draft.mayBeStopped) story.violate("another's draft is ended", draft.id);
  await story.send(`DELETE /drafts/${draft.id}`);
  draft.isOpen = false;
};

export const finishAllDrafts: Step = async (story) => {
  while (openDraftsIn(story).length > 0) await finishDraft(story);
};
