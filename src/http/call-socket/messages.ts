/**
 * The messages of a call socket. Each is a line of JSON, and then the bytes of a body.
 *
 *   call     {"id","method","url","headers"}
 *   answer   {"id","status","headers","end"}, or several messages: the first has status and
 *            headers, and the last has `end`, which is "whole" or "cut"
 *   notice   {}: send no further calls, and close after the last answer
 */
import { isObject, parseOr } from '../../base/json.ts';
import { SMALL_BYTES } from '../hooks/body-place.ts';

const HEAD_BYTES_MAX = 8 * 1024;
export const CALL_BYTES_MAX = HEAD_BYTES_MAX + 1 + SMALL_BYTES;
const LINE_FEED = 0x0a;
const PATH = /^\/v1\/contexts\/[!-~]+$/;
const HEADER_NAME = /^[a-z0-9-]+$/;
const HEADER_VALUE = /^[ -~]*$/;

export interface CarriedCall {
  readonly id: number;
  readonly method: 'GET' | 'POST';
  readonly url: string;
  readonly headers: Record<string, string>;
  readonly body: Buffer;
}

export interface AnswerHead {
  readonly id?: number;
  readonly status?: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly end?: 'whole' | 'cut' | undefined;
}

/** Returns the fault of a message that is no call. */
export function decodeCall(message: Buffer): CarriedCall | string {
  const headEnd = message.indexOf(LINE_FEED);
  const hasHead = headEnd >= 0 && headEnd <= HEAD_BYTES_MAX;
  const head = hasHead ? parseOr(message.toString('latin1', 0, headEnd), null) : null;
  if (!isObject(head)) return `a call begins with a line of JSON, of up to ${HEAD_BYTES_MAX} bytes`;
  const { id, method, url, headers } = head;
  const body = message.subarray(headEnd + 1);
  if (typeof id !== 'number' || !Number.isSafeInteger(id)) return 'id must be an integer';
  if (method !== 'GET' && method !== 'POST') return 'method must be GET or POST';
  if (typeof url !== 'string' || !PATH.test(url)) return 'url must be below /v1/contexts/';
  if (!areHeaders(headers)) return 'headers must have lower-case names and ASCII values';
  if (body.length > SMALL_BYTES) return `a body has at most ${SMALL_BYTES} bytes`;
  return { id, method, url, headers, body };
}

export function encodeHead(head: AnswerHead): Buffer {
  return Buffer.from(`${JSON.stringify(head)}\n`);
}

function areHeaders(headers: unknown): headers is Record<string, string> {
  return (
    isObject(headers) &&
    Object.entries(headers).every(
      ([name, value]) =>
        HEADER_NAME.test(name) && typeof value === 'string' && HEADER_VALUE.test(value),
    )
  );
}
