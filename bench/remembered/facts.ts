/** The identifiers and numbers of a conversation, each with a question that asks for it. */
import { readableText } from '../../src/messages/message-texts.ts';
import { speakerNamed } from '../../src/messages/roles.ts';
import { isReasoning } from '../../src/contexts/index.ts';

export interface Said {
  readonly role: string;
  readonly parts: readonly { readonly type?: string }[];
}

export interface Fact {
  readonly value: string;
  /** The words around its first mention, without any value. */
  readonly question: string;
}

/** Words, with the marks within them: `B-20431`, `34.50`, `16:00`, `ada_17@example.com`. */
const WORD = /[a-z\d]+(?:(?:[-_./:@]|(?<=\d),(?=\d{3}\b))[a-z\d]+)*/gi;
/** Shorter numbers occur by chance. */
const LENGTH_MIN = 3;
/** Characters of a question from each side of the value. */
const AROUND = 60;

const isValue = (word: string): boolean => word.length >= LENGTH_MIN && /\d/.test(word);

export function valuesIn(text: string): string[] {
  return (text.match(WORD) ?? []).filter(isValue);
}

/** Without thinking, which neither a summary nor recall keeps. */
export function textOf({ parts }: Said): string {
  return readableText(parts.filter(({ type = '' }) => !isReasoning(type)));
}

/** In the order of their first mentions. Values of the system prompt never leave, and are none. */
export function factsOf(messages: readonly Said[]): Fact[] {
  const isPrompt = ({ role }: Said): boolean => speakerNamed(role) === 'system';
  const known = new Set(messages.filter(isPrompt).map(textOf).flatMap(valuesIn));
  const facts: Fact[] = [];
  for (const text of messages.map(textOf)) {
    for (const { 0: value, index } of text.matchAll(WORD)) {
      if (!isValue(value) || known.has(value)) continue;
      known.add(value);
      const around = text.slice(Math.max(0, index - AROUND), index + value.length + AROUND);
      const words = around.replace(WORD, (word) => (/\d/.test(word) ? ' ' : word));
      facts.push({ value, question: `What was that: ${words.toWellFormed()}?` });
    }
  }
  return facts;
}

/** At most `count`, evenly spread. */
export function spread<T>(all: readonly T[], count: number): T[] {
  const place = (i: number): number => Math.ceil((i * count) / all.length);
  return all.filter((_, i) => place(i + 1) > place(i));
}
