/**
 * Client JSON in, validated commands with token counts out; large bodies are handled on worker threads. Imports neither
 * storage nor http.
 */
export { EVERY_APP, firstSettings, forkedWithDefaults, withAppDefaults, withEntry } from './app-defaults.ts';
export type { AppDefaults, ContextDefaults, EntryUse } from './app-defaults.ts';
export { fileDigest, isLink, linksIn } from './attachments.ts';
export type { LinkedAttachments } from './attachments.ts';
export { API_FIELDS } from './api-fields.ts';
export { CHAT_MESSAGE_FIELDS } from '../messages/chat-messages.ts';
export { CLAIM_BODY, CLAIM_PATTERN, decodeClaimToken, encodeClaimToken, parseClaim } from './claim-requests.ts';
export type { ClaimRequest } from './claim-requests.ts';
export { FORK_BODY, parseFork } from './fork.ts';
export type { ForkRequest } from './fork.ts';
export { ADDS_BODY, ADDS_BODY_BYTES_MAX, parseAdds } from './draft-adds.ts';
export { checkDraftId, CHUNKS_BODY, DRAFT_BODY, LATEST_DRAFT, parseChunks, parseDraft } from './drafts.ts';
export type { ChunksRequest, DraftRequest } from './drafts.ts';
export { commandBytes, idTextOf, Ingest, packCommand, unpackCommand } from './ingest.ts';
export type { CommandRequest, MadeCommand, MessageName } from './ingest.ts';
export { Encodings } from './tokenizer/estimate.ts';
export type { SharedTable } from './tokenizer/estimate.ts';
export { KNOWN_MODELS, tokenizerOf } from './tokenizer/models.ts';
export { createSettings } from './messages.ts';
export type { ModelBody, OnWait, WaitingBody } from './model-body.ts';
export { listBytes, splitList, splitMessages, WireMessage, type MessageList } from './model-messages.ts';
export { ModelRequest, objectPieces, type RequestParts } from './model-request.ts';
export type { Prefixes } from './prefixes.ts';
export { ModelUpload } from './model-upload.ts';
export { parseRestoreStep, RESTORE_BODY } from './restore-step.ts';
export { savingsJson } from './savings.ts';
export { onlyField, parseFields } from './scanner.ts';
export { hasMoreValues, PARSED_VALUES_MAX, WIDE_VALUES } from './value-counter.ts';
export { narrowResponse, WIDE_BYTES_MIN } from './wide-members.ts';
export { assertStorable, hasOutdatedLimit, mergeSettings, parseMessagePatch, parseMetadataPatch, parsePut, PATCH_BODY, patchMetadataText, POLICIES, PUT_BODY, SET_BY, SETTINGS_BODY_BYTES_MAX, settersAfter, settingsOf, settingsToCreate, settingsToStore, withChange } from './settings.ts';
export type { PutSettings } from './settings.ts';
