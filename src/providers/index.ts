/**
 * Windows in the request shape of OpenAI, Anthropic and the AI SDK. Imports contexts only.
 *
 * To add a provider: write its file (turns of conversation.ts in, JSON messages out; openai.ts is the shortest example)
 * and add it to the table FORMATS in provider-formats.ts. The API, its schema and the tests take the names from that table.
 */
export { breakpointsFor, endBreakpoint, promptCacheKey, turnEndBreakpoints } from './cache-breakpoints.ts';
export type { CacheTtl, BreakpointRequest, Breakpoints, PlainWindow } from './cache-breakpoints.ts';
export { asListed, isEmptyText, isItem, isShownAsJson, itemPrefix, itemsOfMessage, messageOfItem, sharesId } from './items.ts';
export type { ItemMessage } from './items.ts';
export { OPENING } from './conversation.ts';
export { forkTagger } from './fork-tags.ts';
export { OMISSIONS } from './omissions.ts';
export { Prompts } from './signed-prompts.ts';
export { omittedFor, PROVIDERS, ProviderWindow } from './provider-formats.ts';
export type { Provider } from './provider-formats.ts';
export { shownRow } from './result-notes.ts';
export { SPELLING, spellingOf, speltMessageOf } from './spelling/outline.ts';
export type { SpeltMessage } from './spelling/outline.ts';
export { isPlainMessage } from './spelling/passages.ts';
export { isThinking, outcomeOf, transcriptOf, type TranscriptMessage } from './transcript.ts';
export { isRedacted, mapTools, OF_FUNCTION, REDACTED, REDACTED_JSON, withUsableTools } from './formats/tool-servers.ts';
export { UNANSWERED } from './tools.ts';
export { metadataOf } from './stored-parts.ts';
