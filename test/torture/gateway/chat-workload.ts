/** A program's choice of turns, regenerations and erasures. */
import assert from 'node:assert/strict';
import type { Event } from '../journal.ts';
import { Caller } from './caller.ts';
import { auditChat, checkChat, type Stored } from './chat-checks.ts';
import { APIS, Chat, HISTORIES, type Message, type Turn } from './chat.ts';
import type { Program } from './program.ts';

/** One program for each way to call the gateway. */
export const STYLES = APIS.flatMap((api) => HISTORIES.map((history) => ({ api, history })));
const STEPS_OF_A_CHAT = 20;

interface Scene {
  readonly program: Program;
  readonly chat: Chat;
  /** The chat's messages as they are stored. */
  readonly log: readonly Stored[];
}

/** Resolves to false if it could not be done in this chat. */
type Step = (scene: Scene) => Promise<boolean>;

/** An impatient program gives up at the first failure, and asks another question instead. */
async function askAfter(program: Program, chat: Chat, before: readonly Message[]): Promise<true> {
  for (;;) {
    const turn = program.newTurn(chat, [...before, program.question(chat)]);
    turn.isSentOnce = chat.canContinue(before) && program.dice.chance(0.25);
    if (await program.complete(turn)) return true;
    program.journal.count('turn given up');
  }
}

const ask: Step = ({ program, chat }) => askAfter(program, chat, chat.messages);

async function loseAnswer({ program, chat }: Scene): Promise<boolean> {
  const turn = program.newTurn(chat, [...chat.messages, program.question(chat)]);
  turn.losesAnswer = true;
  return program.complete(turn);
}

/** The messages before the last question, if a request can go back to them. */
function beforeLastTurn(chat: Chat): readonly Message[] | null {
  const roles = chat.messages.slice(-2).map(({ role }) => role);
  const before = chat.messages.slice(0, -2);
  return roles.join() === 'user,assistant' && chat.canContinue(before) ? before : null;
}

async function regenerate({ program, chat }: Scene): Promise<boolean> {
  if (beforeLastTurn(chat) === null) return false;
  return program.complete(program.newTurn(chat, chat.messages.slice(0, -1)));
}

async function editQuestion({ program, chat }: Scene): Promise<boolean> {
  const before = beforeLastTurn(chat);
  return before !== null && askAfter(program, chat, before);
}

/** The gateway must put it before the stored messages, and erasures must still reach those. */
async function addSystemPrompt({ program, chat }: Scene): Promise<boolean> {
  if (chat.hasSystemPrompt || chat.history === 'new message only') return false;
  chat.hasSystemPrompt = true;
  return program.complete(program.newTurn(chat, [...chat.messages, program.question(chat)]));
}

async function erase({ program, chat, log }: Scene): Promise<boolean> {
  const { dice } = program;
  const index = dice.between(0, log.length - 1);
  const kind = dice.pick(['message', 'message', 'rewind', 'rewind', 'keep_id']);
  if (kind === 'message') await program.eraseMessage(chat, log, index);
  else if (kind === 'rewind') await program.rewind(chat, log, index);
  else await program.purge(chat, { keepsId: true, tokens: await auditChat(program, chat) });
  return true;
}

async function retryAfterErasure({ program, chat }: Scene): Promise<boolean> {
  const turn = program.newTurn(chat, [...chat.messages, program.question(chat)]);
  turn.key = `key-${turn.id}`;
  await program.complete(turn);
  const log = await checkChat(program, chat);
  if (program.dice.chance(0.5)) await program.rewind(chat, log, log.length - 2);
  else await program.eraseMessage(chat, log, log.length - program.dice.between(1, 2));
  await program.resend(turn);
  return true;
}

/** Runs `erasure` while the model holds the turn's answer, and then has the model finish it. */
async function interrupt({ program, chat }: Scene, erasure: (turn: Turn) => Promise<void>) {
  const { journal } = program;
  const turn = program.newTurn(chat, [...chat.messages, program.question(chat)]);
  turn.isHeld = true;
  const caller = new Caller(program, turn);
  const answering = caller.answer();
  void journal.watch(answering);
  await journal.until(`${turn.id} to begin`, () => turn.calls.length > 0 || turn.attempts > 1);
  // A retry that arrives after the erasure may rightly be stored as a new turn.
  if (turn.attempts > 1) {
    turn.isHeld = false;
    await program.complete(turn, answering);
    return null;
  }
  turn.isSentOnce = true;
  turn.isInterrupted = true;
  await erasure(turn);
  turn.isHeld = false;
  const name = `${turn.id} of ${chat.name}`;
  assert.ok((await answering) === null, `late answer: ${name} has succeeded after an erasure`);
  if (caller.refusal?.status === 409) {
    const advice = caller.refusal.headers?.get('x-should-retry');
    assert.equal(advice, 'false', `the package would repeat ${name} after an erasure`);
  }
  if (caller.refusal !== null) journal.count('erasure ends a call');
  return turn;
}

async function eraseMessageInCall(scene: Scene): Promise<boolean> {
  const { program, chat, log } = scene;
  const index = program.dice.between(0, log.length - 1);
  const turn = await interrupt(scene, () => program.eraseMessage(chat, log, index));
  if (turn !== null) await program.eraseRemains(turn);
  return turn !== null;
}

async function rewindInCall(scene: Scene): Promise<boolean> {
  const { program, chat, log } = scene;
  const kept = program.dice.between(Math.max(0, log.length - 2), log.length);
  return (await interrupt(scene, (turn) => program.rewind(chat, log, kept, turn))) !== null;
}

async function purgeInCall(scene: Scene): Promise<boolean> {
  const { program, chat } = scene;
  const options = { keepsId: program.dice.chance(0.7), tokens: await auditChat(program, chat) };
  return (await interrupt(scene, () => program.purge(chat, options))) !== null;
}

/** Steps for a chat with messages. */
const STEPS: readonly { weight: number; event: Event; step: Step }[] = [
  { weight: 14, event: 'next turn', step: ask },
  { weight: 2, event: 'answer dropped', step: loseAnswer },
  { weight: 4, event: 'regeneration', step: regenerate },
  { weight: 2, event: 'edited question', step: editQuestion },
  { weight: 1, event: 'system prompt added', step: addSystemPrompt },
  { weight: 2, event: 'erasure between calls', step: erase },
  { weight: 1, event: 'turn repeated after an erasure', step: retryAfterErasure },
  { weight: 1, event: 'message erased in a call', step: eraseMessageInCall },
  { weight: 1, event: 'rewind in a call', step: rewindInCall },
  { weight: 1, event: 'purge in a call', step: purgeInCall },
];
const WEIGHTED_STEPS = STEPS.flatMap((row) => Array.from({ length: row.weight }, () => row));

async function talk(program: Program, chat: Chat, isOver: () => boolean): Promise<void> {
  const { journal, dice } = program;
  let log: readonly Stored[] = [];
  for (let steps = 0; steps < STEPS_OF_A_CHAT && !isOver(); steps++) {
    const scene = { program, chat, log };
    const { event, step } = dice.pick(WEIGHTED_STEPS);
    if (log.length === 0) await ask(scene);
    else if (await step(scene)) journal.count(event);
    if (chat.isPurged) return;
    // A late attempt of an erasure would end the next call, or erase it.
    await program.settle();
    log = await checkChat(program, chat);
    await program.confirmErasures();
    await program.pause();
  }
}

/** Has one chat after the other. Each is purged one chat later, so that late writes can show. */
export async function converse(
  program: Program,
  style: (typeof STYLES)[number],
  isOver: () => boolean,
): Promise<void> {
  const { journal, dice, tenant } = program;
  const chats: Chat[] = [];
  while (!isOver()) {
    const chat = new Chat({ tenant, id: dice.name('chat'), ...style });
    await talk(program, chat, isOver);
    for (const older of chats.splice(0)) await program.retire(older);
    if (!chat.isPurged) chats.push(chat);
    await program.checkPurgedCosts();
  }
  for (const chat of chats) await program.retire(chat);
  await program.checkPurgedCosts();
  await journal.until(`the erasures of ${tenant}`, async () => {
    await program.confirmErasures();
    return !program.isErasing;
  });
}
