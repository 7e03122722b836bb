/**
 * Turns a request for a model into its stored difference (src/contexts/records/calls/request-rows.ts):
 * comparison.ts finds the pieces that are new, and encode.ts the words of those that the store has.
 */
export type { SentRequest } from './comparison.ts';
export { redactedEvent, redactedMessage, redactedResponse } from './credentials.ts';
export { DIFFERENCE, importCall, IMPORTED_CALL } from './import.ts';
export { labelsOf, type Labels } from './labels.ts';
export { recordOf, type RequestRecord } from './record.ts';
