/** The stand-in's answers to the gateway. It pauses in most of them, so faults meet open calls. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Dice } from '../../providers/simulation/dice.ts';
import { apiOf, encode, frameOf, json, type Seen } from '../../support/model/index.ts';
import type { Journal } from '../journal.ts';
import { textMarksIn, type Markers } from '../markers.ts';
import { Turn, type Chat, type Message, type ModelCall } from './chat.ts';
import { messagesOf, MODEL } from './requests.ts';

/** Time that a program first gives an attempt, and a silent stream. */
export const TIMEOUT_MS = 4000;
/** By count and not by chance, so that a short round meets each too. */
const MISHAP_EVERY = 12;
const MISHAPS = ['model refuses', 'model breaks off', 'model is too slow'] as const;
const POLL_MS = 5;

/** An answer, cut where the stand-in may pause: in a stream, after the event with the marker. */
function halvesOf(seen: Seen, { tokens, marker, text }: ModelCall) {
  const { body, events } = encode(apiOf(seen), text, {
    id: String(tokens),
    model: MODEL,
    tokens: { input_tokens: 100, output_tokens: tokens },
    splitAt: marker.text.length,
  });
  if (seen.body['stream'] !== true) return { beginning: '', rest: JSON.stringify(body) };
  const frames = events.map(frameOf);
  const cut = frames.findIndex((frame) => frame.includes(marker.text)) + 1;
  return { beginning: frames.slice(0, cut).join(''), rest: frames.slice(cut).join('') };
}

export class Assistant {
  readonly #journal: Journal;
  readonly #markers: Markers;
  readonly #dice: Dice;
  readonly #turns = new Map<string, Turn>();
  /** Ends the wait of each answer that a fault has gathered. Null while none gathers. */
  #gathered: (() => void)[] | null = null;
  #calls = 0;

  constructor(journal: Journal, markers: Markers, dice: Dice) {
    this.#journal = journal;
    this.#markers = markers;
    this.#dice = dice;
  }

  get gathered(): number {
    return this.#gathered?.length ?? 0;
  }

  newTurn(chat: Chat, messages: readonly Message[]): Turn {
    const turn = new Turn(`turn-${this.#turns.size + 1}`, chat, messages);
    this.#turns.set(turn.id, turn);
    chat.turns.push(turn);
    return turn;
  }

  /** Finishes no answer until `release`. */
  gather(): void {
    this.#gathered = [];
  }

  /** Finishes the gathered answers, one after the other. */
  async release(gapMs: number): Promise<void> {
    const waiting = this.#gathered ?? [];
    this.#gathered = null;
    for (const finish of waiting) {
      finish();
      await delay(gapMs);
    }
  }

  async answer(turnId: string, seen: Seen): Promise<void> {
    const { text: prompt, out: response } = seen;
    const turn = this.#turns.get(turnId);
    if (turn === undefined) return this.#journal.fail(`the model got the unknown ${turnId}`);
    if (turn.chat.user !== null) this.#checkUnchanged(turn, prompt);
    const call = this.#begin(turn, prompt);
    const mishap = this.#mishapOf(turn, call);
    const name = `MODEL call ${call.tokens} of ${turn.id}`;
    this.#journal.note(`${name} begins with ${call.marker.text}: ${mishap ?? 'no mishap'}`);
    if (mishap !== null) this.#journal.count(mishap);
    if (mishap === 'model refuses')
      return json(seen, { error: { code: 'overloaded', message: 'Try again.' } }, 503);

    const { beginning, rest } = halvesOf(seen, call);
    response.setHeader('content-type', turn.isStream ? 'text/event-stream' : 'application/json');
    if (turn.isStream) response.write(beginning);
    await this.#pause(turn, mishap === 'model is too slow' ? TIMEOUT_MS + 1000 : this.#pauseMs());
    if (mishap === 'model breaks off') response.destroy();
    call.isFinished = !response.destroyed;
    this.#journal.note(`${name} ${call.isFinished ? 'is finished' : 'has lost its connection'}`);
    if (call.isFinished) response.end(rest);
  }

  /** At an application's URL, every attempt must reach the model as it was sent. */
  #checkUnchanged(turn: Turn, prompt: string): void {
    const { messages, input }: Record<string, unknown> = JSON.parse(prompt);
    const got = JSON.stringify(messages ?? input);
    const sent = JSON.stringify(messagesOf(turn));
    if (got === sent) this.#journal.count('request as it came');
    else this.#journal.fail(`changed request: ${turn.id} gave the model\n${got}\nand not\n${sent}`);
  }

  #begin(turn: Turn, prompt: string): ModelCall {
    const tokens = ++this.#calls;
    const marker = this.#markers.create(turn.chat.tenant, false);
    const text = `${marker.text} is the answer of call ${tokens}.`;
    const call = { tokens, marker, text, shown: textMarksIn(prompt), isFinished: false };
    turn.chat.hold(marker);
    turn.calls.push(call);
    return call;
  }

  #mishapOf(turn: Turn, { tokens }: ModelCall): (typeof MISHAPS)[number] | null {
    if (turn.isHeld || tokens % MISHAP_EVERY !== 0) return null;
    return MISHAPS[(tokens / MISHAP_EVERY) % MISHAPS.length] ?? null;
  }

  #pauseMs(): number {
    return this.#dice.chance(0.4) ? 0 : this.#dice.between(100, 1500);
  }

  async #pause(turn: Turn, ms: number): Promise<void> {
    if (turn.isHeld) {
      // The answer then ends before its node can have heard of the erasure.
      while (turn.isHeld) await delay(POLL_MS, null, { ref: false });
      return;
    }
    if (this.#gathered === null) await delay(ms, null, { ref: false });
    const gathered = this.#gathered;
    if (gathered !== null) await new Promise<void>((finish) => gathered.push(finish));
  }
}
