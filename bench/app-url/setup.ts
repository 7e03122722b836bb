/** The node and the chats that both parts of the benchmark use. */
import * as fs from 'node:fs';
import { Chat } from '../gateway/chat.ts';
import { HERE } from '../subjects/fastpaca.ts';
import type { RunningSubject } from '../subjects/types.ts';

export const APP = 'bench';
export const NODE = 'node-1';

export interface Setup {
  /** Emptied for each run. */
  readonly scratch: string;
  readonly env: Readonly<Record<string, string>>;
  readonly profileDirectory: string | null;
}

export function nodeIn(directory: string, { env, profileDirectory }: Setup) {
  return { root: HERE, directory, env, profileDirectory };
}

export function empty(directory: string): void {
  fs.rmSync(directory, { recursive: true, force: true });
  fs.mkdirSync(directory, { recursive: true });
}

/** Adds turns to the one chat of a user, which has `length` messages. Each sends the whole history. */
export async function talk(
  { urls }: RunningSubject,
  { user, length, turns }: { user: string; length: number; turns: number },
): Promise<void> {
  const headers = { 'fastpaca-user': user };
  const chat = new Chat([`${urls[0]}/v1/apps/${APP}`], { length, headers });
  for (let i = 0; i < turns; i++) await chat.ask({ isWhole: true, stream: false });
}

/** The id of a user's context. Throws unless it is the only one, and has `length` messages. */
export async function contextOf(
  { urls }: RunningSubject,
  { user, length }: { user: string; length: number },
): Promise<string> {
  const response = await fetch(`${urls[0]}/v1/contexts?metadata.user_id=${user}`);
  const { contexts } = (await response.json()) as { contexts: { id: string; last_seq: number }[] };
  const [context, other] = contexts;
  if (context?.last_seq === length && other === undefined) return context.id;
  const lengths = contexts.map(({ last_seq }) => last_seq).join(', ');
  throw new Error(`${user} has contexts of ${lengths} messages, and not one of ${length}`);
}
