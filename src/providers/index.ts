/**
 * Windows in the request shape of OpenAI, Anthropic and the AI SDK. Imports contexts only.
 *
 * To add a provider: write its file (turns of conversation.ts in, JSON messages out; openai.ts is the shortest example)
 * and add it to the table FORMATS in provider-formats.ts. The API, its schema and the tests take the names from that table.
 */
export { marksFor, promptCacheKey, turnEndMarks } from './cache-marks.ts';
export type { CacheTtl, MarkRequest, Marks, UnmarkedWindow } from './cache-marks.ts';
export { isEmptyText, isItem, isShownAsJson, itemPrefix, itemsOfMessage, messageOfItem, sharesId } from './items.ts';
export type { ItemMessage } from './items.ts';
export { OPENING } from './conversation.ts';
export { forkMarker } from './fork-marks.ts';
export { OMISSIONS } from './omissions.ts';
export { Prompts } from './prompts.ts';
export { omittedFor, PROVIDERS, ProviderWindow } from './provider-formats.ts';
export type { Provider } from './provider-formats.ts';
export { shownRow } from './result-notes.ts';
export { SPELLING, spellingOf, speltMessageOf } from './spelling/outline.ts';
export type { SpeltMessage } from './spelling/outline.ts';
export { isPlainMessage } from './spelling/passages.ts';
export { isThinking, outcomeOf, transcriptOf, withoutThoughts, type TranscriptMessage } from './transcript.ts';
export { UNANSWERED } from './tools.ts';
