/** Reader of LoCoMo: pairs of people, their sessions, and questions with the turns that answer them. */
import { readFileSync } from 'node:fs';
import { call } from '../../test/support/processes.ts';

export interface Turn {
  readonly id: string;
  readonly role: string;
  readonly content: string;
}

export interface Sample {
  readonly sessions: readonly (readonly Turn[])[];
  readonly questions: readonly { readonly text: string; readonly evidence: readonly string[] }[];
}

interface FileSample {
  readonly conversation: Readonly<Record<string, unknown>>;
  readonly qa: readonly { question: string; evidence?: string[]; category: number }[];
}

type FileTurn = Record<'speaker' | 'dia_id' | 'text', string> & { blip_caption?: string };

/** These questions have no answer in the conversation. */
const ADVERSARIAL = 5;

/** `isBare`: turns without their speaker's name and their photo's caption. */
export function readLocomo(file: string, isBare: boolean): Sample[] {
  const samples: unknown = JSON.parse(readFileSync(file, 'utf8'));
  if (!Array.isArray(samples) || !samples.every((one) => one?.conversation && one.qa)) {
    throw new Error(`${file} is no list of objects with "conversation" and "qa"`);
  }
  return (samples as FileSample[]).map(({ conversation, qa }) => {
    const names = Object.keys(conversation).filter((name) => /^session_\d+$/.test(name));
    const sessions = names.map((name) =>
      (conversation[name] as FileTurn[]).map(({ speaker, dia_id, text, blip_caption }) => ({
        id: dia_id,
        role: speaker === conversation['speaker_a'] ? 'user' : 'assistant',
        content: isBare ? text : `${speaker}: ${text} ${blip_caption ?? ''}`.trimEnd(),
      })),
    );
    const ids = new Set(sessions.flat().map(({ id }) => id));
    const questions = qa
      .filter(({ category }) => category !== ADVERSARIAL)
      .map(({ question, evidence = [] }) => ({
        text: question,
        evidence: (evidence.join().match(/D\d+:\d+/g) ?? []).filter((id) => ids.has(id)),
      }));
    return { sessions, questions: questions.filter(({ evidence }) => evidence.length > 0) };
  });
}

/** Stores each session as the context `USER/INDEX`. */
export async function store(url: string, user: string, sessions: Sample['sessions']) {
  for (const [index, turns] of sessions.entries()) {
    const messages = turns.map(({ role, content }) => ({ role, content }));
    const body = { messages, create: { metadata: { user_id: user } } };
    const answer = await call(`${url}/v1/contexts/${user}%2F${index}/messages`, 'POST', body);
    if (answer.status !== 201) throw new Error(answer.text);
  }
}

interface Recalled {
  readonly passages: readonly { context: string; messages: readonly { seq: number }[] }[];
}

/** Throws unless the whole scope was searched, and by meaning if the node has a model. */
export async function recall(url: string, query: Record<string, string>): Promise<Recalled> {
  const { text } = await call(`${url}/v1/recall?${new URLSearchParams(query)}`);
  const answer = JSON.parse(text);
  if (answer.searched?.complete !== true || answer.meaning === false)
    throw new Error(text.slice(-300));
  return answer;
}
