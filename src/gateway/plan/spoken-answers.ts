/**
 * Spoken answers of Chat Completions. A program sends one back as the id of its audio, without
 * words.
 */
import { asObject, stringFrom } from '../../base/json.ts';
import { CHAT_FIELDS } from '../../messages/part-types.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { choicesIn } from '../end/receipt.ts';
import type { SentMessage } from '../protocols/spelling.ts';

export function audioId({ parts }: ItemMessage): string | undefined {
  const fields = parts.at(-1)?.[CHAT_FIELDS];
  if (fields === undefined) return undefined;
  const { id } = asObject(asObject(fields)['audio']);
  return typeof id === 'string' && id !== '' ? id : undefined;
}

/** The id of a message's audio, if the message has no words. */
export function bareAudioId(message: ItemMessage): string | undefined {
  const id = audioId(message);
  return id !== undefined && wordsOf(message) === '' ? id : undefined;
}

/** The words of the spoken messages, each with the id of its audio. */
export function transcriptsOf(messages: readonly ItemMessage[]): [id: string, words: string][] {
  return messages.flatMap((message): [string, string][] => {
    const id = audioId(message);
    return id === undefined || wordsOf(message) === '' ? [] : [[id, wordsOf(message)]];
  });
}

/** Adds the stored transcript to each message of `sent` that has only an audio id. */
export function withTranscripts(
  stored: readonly ItemMessage[],
  sent: readonly SentMessage[],
): readonly SentMessage[] {
  if (!sent.some(bareAudioId)) return sent;
  const ofChoices = stored.flatMap((each) => Object.entries(choicesIn(each)?.transcripts ?? {}));
  const transcripts = new Map([...ofChoices, ...transcriptsOf(stored)]);
  return sent.map((message) => {
    const text = transcripts.get(bareAudioId(message) ?? '');
    return text === undefined ? message : withWords(message, text);
  });
}

/**
 * Puts the transcript into a message. Drops `spelt`, the message's original form, which has only
 * the audio id: a window must contain the words, because the id expires.
 */
function withWords({ spelt: _, ...message }: SentMessage, text: string): SentMessage {
  const empty = message.parts.findLast(({ type }) => type === 'text');
  const parts = empty
    ? message.parts.map((part) => (part === empty ? { ...part, text } : part))
    : [{ type: 'text', text }, ...message.parts];
  return { ...message, parts };
}

function wordsOf({ parts }: ItemMessage): string {
  return parts.map(({ type, text }) => (type === 'text' ? stringFrom(text ?? '') : '')).join('');
}
