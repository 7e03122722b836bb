/** The body of a model call, as the routes hand it to the gateway. */
import { ModelRequest } from '../../../src/ingest/index.ts';

/** Above `smallBytes` it is dropped once it has been sent. */
export function madeRequest(fields: object, smallBytes = 1e9): ModelRequest {
  return new ModelRequest(Buffer.from(JSON.stringify(fields)), { smallBytes, onShrink() {} });
}

export function sentFields(pieces: readonly Buffer[]) {
  return JSON.parse(String(Buffer.concat(pieces)));
}
