/** Whose a conversation is, where its metadata does not tell: the fields `retained` and `shared`. */
import { filtered, isText, objectIn, type Json } from './fields.ts';

const RETAINED_FIELDS = ['user_id', 'app'];

/** The fields that hold for a conversation, although its metadata lacks them. */
export function retainedIn({ retained }: Json): Json {
  return filtered(objectIn(retained), (id, key) => RETAINED_FIELDS.includes(key) && isText(id));
}

/**
 * Metadata that gives a new conversation the same owner and application. In a shared one,
 * `user_id` only names the first speaker, whom it would make the owner.
 */
export function owningMetadata(metadata: Json, conversation: Json): Json {
  const isShared = conversation['shared'] === true;
  const own = filtered(metadata, (_, key) => !isShared || key !== 'user_id');
  const retained = retainedIn(conversation);
  // They come first, since only the first fields are indexed.
  return { ...retained, ...own, ...retained };
}
