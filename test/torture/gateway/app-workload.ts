/** The users of an application. Each has several chats at once under one URL, and is then erased. */
import assert from 'node:assert/strict';
import { storedId } from '../../../src/contexts/index.ts';
import type { Event } from '../journal.ts';
import type { AppProgram } from './app-program.ts';
import { Caller } from './caller.ts';
import { acceptAnswer } from './chat-checks.ts';
import { APIS, Chat, type Message, type Turn } from './chat.ts';

/** A program that keeps its own history sends at least its end. */
const STYLES = APIS.flatMap((api) =>
  (['whole history', 'last turns'] as const).map((history) => ({ api, history })),
);
const STEPS_OF_A_CHAT = 10;
const IMAGES = 'SELECT FROM fastpaca_images WHERE context_id = $1';

/** Resolves to the turn whose answer ends the chat. */
type Step = (program: AppProgram, chat: Chat) => Promise<Turn>;

/** An impatient program gives up at the first failure, and asks another question instead. */
export async function askAfter(
  program: AppProgram,
  chat: Chat,
  before: readonly Message[],
): Promise<Turn> {
  for (;;) {
    const turn = program.newTurn(chat, [...before, program.question(chat)]);
    turn.isSentOnce = program.dice.chance(0.25);
    turn.losesAnswer = program.dice.chance(0.1);
    if (await program.complete(turn)) return turn;
  }
}

const ask: Step = (program, chat) => askAfter(program, chat, chat.messages);

async function regenerate(program: AppProgram, chat: Chat): Promise<Turn> {
  const turn = program.newTurn(chat, chat.messages.slice(0, -1));
  await program.complete(turn);
  return turn;
}

/** Goes back by up to three exchanges, which takes a rewind or a fork. */
function edit(program: AppProgram, chat: Chat): Promise<Turn> {
  return askAfter(program, chat, chat.messages.slice(0, -2 * program.dice.between(1, 3)));
}

/** A request such as for a title races with a turn. It may rewind that turn, which the next restores. */
async function askBeside(program: AppProgram, chat: Chat): Promise<Turn> {
  const side = program.newTurn(chat, [...chat.messages, program.question(chat)]);
  const [reply] = await Promise.all([new Caller(program, side).answer(), ask(program, chat)]);
  acceptAnswer(side, reply?.text ?? '');
  return ask(program, chat);
}

/** Erases a whole exchange, so that the chat's roles still alternate. */
async function erase(program: AppProgram, chat: Chat): Promise<Turn> {
  const index = 2 * program.dice.between(0, chat.messages.length / 2 - 1);
  await program.eraseEverywhere(chat, index + 1);
  await program.eraseEverywhere(chat, index);
  // A late attempt of an erasure would end the next call.
  await program.settle();
  return ask(program, chat);
}

const NEXT_TURN = { weight: 6, event: 'turn in an application', step: ask } as const;
const STEPS: readonly { weight: number; event: Event; step: Step }[] = [
  NEXT_TURN,
  { weight: 2, event: 'regeneration in an application', step: regenerate },
  { weight: 2, event: 'edit in an application', step: edit },
  { weight: 2, event: 'side request', step: askBeside },
  { weight: 2, event: 'erasure in an application', step: erase },
];
const WEIGHTED_STEPS = STEPS.flatMap((row) => Array.from({ length: row.weight }, () => row));

/** Every turn of the chat so far got its answer with its first attempt, and only added messages. */
function isUntroubled({ turns, messages }: Chat): boolean {
  const isPlain = turns.every(({ attempts, accepted }) => attempts === 1 && accepted !== null);
  return isPlain && messages.length === 2 * turns.length;
}

/** A cold chat goes on in a new context if Postgres is down or slow. */
async function mayHaveCooled({ site, tenant }: AppProgram, context: string): Promise<boolean> {
  const images = await site.query(IMAGES, storedId(tenant, context));
  return images?.length !== 0;
}

async function talk(program: AppProgram, chat: Chat, isOver: () => boolean): Promise<void> {
  const { journal, dice } = program;
  const first = await program.checkHistory(await ask(program, chat));
  for (let steps = 1; steps < STEPS_OF_A_CHAT && !isOver(); steps++) {
    const { event, step } = steps === 1 ? NEXT_TURN : dice.pick(WEIGHTED_STEPS);
    const context = await program.checkHistory(await step(program, chat));
    journal.count(event);
    if (isUntroubled(chat) && (context === first || !(await mayHaveCooled(program, first)))) {
      assert.ok(context === first, `needless copy: ${chat.name} has left ${first} for ${context}`);
      journal.count('chat stays in its context');
    }
    await program.pause();
  }
}

export async function serveUsers(program: AppProgram, isOver: () => boolean): Promise<void> {
  const { dice, tenant } = program;
  while (!isOver()) {
    const user = dice.name('user');
    const chats = STYLES.map(
      (style) => new Chat({ tenant, id: dice.name('chat'), user, ...style }),
    );
    await Promise.all(chats.map((chat) => talk(program, chat, isOver)));
    await program.retireUser(user, chats);
  }
}
