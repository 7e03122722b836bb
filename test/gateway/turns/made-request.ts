/** The body of a model call, as the routes hand it to the gateway. */
import { ModelRequest, WireMessage, type MessageList } from '../../../src/ingest/index.ts';

export function madeRequest(fields: object): ModelRequest {
  const member = 'input' in fields ? 'input' : 'messages';
  return new ModelRequest(Buffer.from(JSON.stringify(fields)), { member, onWait() {} });
}

export const listOf = (values: readonly object[]) => values.map((value) => WireMessage.of(value));
export const valuesOf = (list: MessageList) => list.map(({ value }) => value);

export function sentFields(pieces: readonly Buffer[]) {
  return JSON.parse(String(Buffer.concat(pieces)));
}
