/**
 * Applies the traits of a dialect to the turns of a window, before a format renders them. A turn
 * changes only by those before it and by neighbours of its role, so the prefix stays stable.
 */
import { NOTES } from '../messages/notes.ts';
import { hash } from 'node:crypto';
import { fileText } from './content.ts';
import {
  OPENING,
  isClientCall,
  mediaNote,
  movedNote,
  noteText,
  returnedBy,
  textContent,
} from './conversation.ts';
import type {
  Answered,
  AssistantItem,
  AssistantTurn,
  Call,
  Content,
  ProviderFormat,
  Sent,
  Turn,
} from './conversation.ts';
import type { Dialect } from '../messages/dialects.ts';
import { toolName } from './ids.ts';
import { objectText, partOf, stringOf } from './json.ts';
import { sentSignature } from './native.ts';
import { sentItems } from './omissions.ts';
import { outcomeOf } from './tools.ts';

const FILLER = NOTES.filler;
const GAP = NOTES.gap;
const NAME_UNITS_MAX = 64;
const ID_FORMS = { nine: /^[a-zA-Z0-9]{9}$/, numbered: /^[\w.-]+:\d+$/, kept: /^[\w.:+/=-]+$/ };

/** DeepSeek and Kimi refuse an empty text too. */
const NO_REASONING = {
  type: 'reasoning',
  text: ' ',
  signature: '',
  redacted: '',
  encrypted: '',
  options: '',
  part: partOf({ type: 'reasoning', text: ' ' }),
  isOutdated: false,
  isAccepted: true,
} as const;

/** `sent`: as for ProviderFormat.render. */
export function inDialect(
  turns: readonly Turn[],
  { format, dialect }: { readonly format: ProviderFormat; readonly dialect: Dialect },
  sent: Sent,
): readonly Turn[] {
  const { ids, hasTemplate } = dialect;
  const named = ids === undefined ? turns : turns.map((turn) => withIds(turn, ids, sent));
  if (dialect.name === 'gemini') return named.map(withSignatures);
  if (hasTemplate !== true) return named;
  const alternating = new Alternating(format, dialect, sent);
  for (const turn of named) alternating.add(turn);
  return alternating.done();
}

function withSignatures(turn: Turn): Turn {
  if (turn.role !== 'assistant') return turn;
  const first = turn.items.find(isClientCall);
  const items = turn.items.map((item) => {
    if (item.type !== 'call') return item;
    const thoughtSignature = sentSignature(item.part, item === first);
    return thoughtSignature === '' ? item : { ...item, thoughtSignature };
  });
  return { ...turn, items };
}

function withIds(turn: Turn, form: keyof typeof ID_FORMS, sent: Sent): Turn {
  if (turn.role !== 'assistant') return turn;
  const idOf = (call: Call): string => {
    // The log shortens long ids.
    const whole = stringOf(call.part.value, 'id');
    const stored = call.storedId.includes(`~${whole.length}~`) ? whole : call.storedId;
    // A framework that resumes the run will answer the id that it knows.
    const isWaiting = form !== 'nine' && turn.next === null && call.results.length === 0;
    let id = ID_FORMS[isWaiting ? 'kept' : form].test(stored) ? stored : '';
    let count = Number(sent.get('calls') ?? 0);
    for (; id === '' || !sent.set(`call id ${id}`); count++) id = madeId(call, form, count);
    sent.set('calls', String(id === stored ? count + 1 : count));
    return id;
  };
  const items = turn.items.map((item) => (isClientCall(item) ? { ...item, id: idOf(item) } : item));
  return { ...turn, items };
}

function madeId({ id, name }: Call, form: keyof typeof ID_FORMS, count: number): string {
  if (form === 'numbered') return `functions.${toolName(name, NAME_UNITS_MAX)}:${count}`;
  return hash('sha256', `${id} ${count}`).slice(0, 9);
}

/** Collects one system turn, and then turns of the user and the assistant that alternate. */
class Alternating {
  readonly #format: ProviderFormat;
  readonly #dialect: Dialect;
  readonly #sent: Sent;
  readonly #system: string[] = [];
  #systemPassage: Turn['passage'];
  readonly #turns: Turn[] = [];
  /** The last answer, while it has no calls and another one can join it. */
  #joinable: AssistantTurn | undefined;

  constructor(format: ProviderFormat, dialect: Dialect, sent: Sent) {
    this.#format = format;
    this.#dialect = dialect;
    this.#sent = sent;
  }

  add(turn: Turn): void {
    if (turn.role === 'user') return this.#addUser(turn.content, turn.passage);
    if (turn.role === 'assistant') return this.#addAnswer(turn);
    if (turn.isNote || this.#sent.has('user')) return this.#addUser(turn.texts.map(noteText));
    this.#systemPassage = this.#system.length === 0 ? turn.passage : undefined;
    this.#system.push(turn.texts.join('\n\n'));
  }

  done(): Turn[] {
    const turns = this.#turns.flatMap((turn): Turn[] => {
      if (turn.role === 'assistant') return this.#steps(turn);
      return [turn.role === 'user' ? { ...turn, content: joinTexts(turn.content) } : turn];
    });
    if (this.#system.length === 0) return turns;
    const texts = [this.#system.join('\n\n')];
    const passage = this.#systemPassage;
    return [{ role: 'system', texts, isDeveloper: false, isNote: false, passage }, ...turns];
  }

  #addUser(content: readonly Content[], passage?: Turn['passage']): void {
    this.#sent.set('user');
    this.#joinable = undefined;
    let last = this.#turns.at(-1);
    if (last?.role !== 'user') {
      const call = last?.role === 'assistant' ? last.items.find(isClientCall) : undefined;
      if (call !== undefined && this.#dialect.answersResults === true) {
        const items = [{ ...textContent(FILLER), origin: call.origin }];
        this.#turns.push({ ...call.turn, items, next: 'user', passage: undefined });
      }
      this.#turns.push((last = { role: 'user', content: [] }));
    }
    last.passage = passage ?? last.passage;
    for (const item of content) last.content.push(this.#shown(item));
  }

  #addAnswer(turn: AssistantTurn): void {
    const items = sentItems(turn, this.#format);
    if (items.length === 0) return;
    if (!this.#sent.has('user')) this.#addUser([textContent(OPENING)]);
    if (hidesText(this.#joinable, items)) this.#addUser([textContent(GAP)]);
    let last = this.#joinable;
    if (last === undefined) this.#turns.push((last = { ...turn, items: [] }));
    this.#joinable = items.some(isClientCall) ? undefined : last;
    last.next = turn.next;
    const files: Content[] = [];
    for (const item of items) {
      if (item.type === 'media') last.items.push({ ...item, ...textContent(mediaNote(item)) });
      else
        last.items.push(
          isClientCall(item) ? this.#withTextResult(this.#asFunction(item), files) : item,
        );
    }
    if (files.length > 0) this.#addUser(files);
  }

  /** Templates know only calls with JSON. In the Responses API the server translates the others. */
  #asFunction(call: Answered<Call>): Answered<Call> {
    if (this.#format.itemsOf === undefined) return { ...call, freeform: null };
    const written = call.part.value['arguments'];
    // Without its stored part, a call that broke off is sent with its input wrapped.
    const isBroken = typeof written === 'string' && objectText(written) === null;
    return isBroken ? { ...call, part: partOf({}) } : call;
  }

  /** A template takes only text as a result. Its files are added to `files`. */
  #withTextResult(call: Answered<Call>, files: Content[]): Answered<Call> {
    const outcome = outcomeOf(call);
    if (outcome.form !== 'content') return call;
    const texts = outcome.content.map((stored) => {
      const item = this.#shown(stored);
      if (item.type === 'text') return item.text;
      files.push(returnedBy(toolName(call.name, NAME_UNITS_MAX)), item);
      return movedNote(item);
    });
    return { ...call, outputs: [{ ...outcome, form: 'text', text: texts.join('\n\n') }] };
  }

  /** Replaces a file that the model or its server cannot read by text. */
  #shown(item: Content): Content {
    if (item.type === 'text') return item;
    const isRead = item.kind === 'file' ? this.#format.readsDocuments : !this.#dialect.isTextOnly;
    if (isRead === true && this.#format.sendsFile(item, { isAnswer: false })) return item;
    return textContent(fileText(item) ?? mediaNote(item));
  }

  /** An answer as reasoning, text and calls, in as many turns as the template needs. */
  #steps(turn: AssistantTurn): AssistantTurn[] {
    const { hasOneCall, reasoning } = this.#dialect;
    const calls = turn.items.filter(isClientCall);
    const thoughts = turn.items.filter(({ type }) => type === 'reasoning');
    const said = turn.items.filter((item) => item.type !== 'reasoning' && !isClientCall(item));
    const isRequired = reasoning === 'required' && this.#format.acceptsPlain !== undefined;
    // A plain chat stays as it is: hosts of models that do not think refuse the field.
    if (calls.length + thoughts.length > 0) this.#sent.set('thinks');
    const [first] = turn.items;
    if (isRequired && thoughts.length === 0 && first !== undefined && this.#sent.has('thinks'))
      thoughts.push({ ...NO_REASONING, origin: first.origin });
    const later = hasOneCall === true ? calls.splice(1) : [];
    const steps = [[...thoughts, ...joinTexts(said), ...calls], ...later.map((call) => [call])];
    return steps.map((items) => ({ ...turn, items }));
  }
}

/**
 * Whether a merge would put a text beside calls that it was not written with, as after a summary.
 * The templates of Llama 3 and gpt-oss drop text beside a call.
 */
function hidesText(last: AssistantTurn | undefined, items: readonly AssistantItem[]): boolean {
  if (last === undefined) return false;
  return items.some(isClientCall) && last.items[0]?.origin.run !== items[0]?.origin.run;
}

function isJoinable<Item extends Content | AssistantItem>(
  item: Item | undefined,
): item is Item & { readonly type: 'text'; readonly text: string } {
  return item?.type === 'text' && item.isPart !== true;
}

function joinTexts<Item extends Content | AssistantItem>(items: readonly Item[]): Item[] {
  const joined: Item[] = [];
  for (const item of items) {
    const last = joined.at(-1);
    if (!isJoinable(last) || !isJoinable(item)) joined.push(item);
    else joined[joined.length - 1] = { ...last, ...textContent(`${last.text}\n\n${item.text}`) };
  }
  return joined;
}
