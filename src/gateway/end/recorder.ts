/**
 * Makes the record of a turn's request while the model works on it. By the end of the answer the
 * request may have left the memory (src/ingest/model-body.ts), and the program is waiting.
 */
import { nullIfUnreadable } from '../../base/errors.ts';
import { reasonOf } from '../../base/jobs/job.ts';
import type { JsonObject } from '../../base/json.ts';
import type { CallRecord } from '../../contexts/index.ts';
import { idHashOf } from '../../reads/index.ts';
import { recordOf, type RequestRecord, type SentRequest } from '../../requests/index.ts';
import type { OpenTurn } from '../begin/turn.ts';
import type { RunningCall } from '../parts.ts';

const UNRECORDED: RequestRecord = { prompt: new Uint8Array(), request: null };

export class Recorder {
  readonly #running: RunningCall;
  #turn: OpenTurn | null = null;
  /** The request that was sent upstream before its turn was stored, and waits to be recorded. */
  #waiting: SentRequest['members'] | null = null;
  /** The record of the last attempt that was sent upstream. */
  #record: Promise<RequestRecord> | RequestRecord = UNRECORDED;

  constructor(running: RunningCall) {
    this.#running = running;
    running.call.body.onSend = (members) => {
      this.#waiting = members;
      this.#start();
    };
  }

  /** `turn` is null for a call whose turn is not stored. */
  begun(turn: OpenTurn | null): void {
    this.#turn = turn;
    if (turn !== null) return this.#start();
    this.#running.call.body.onSend = null;
    this.#waiting = null;
  }

  /** Never rejects. */
  async recordOf(response: JsonObject): Promise<CallRecord> {
    const { call } = this.#running;
    return { ...(await this.#record), api: call.protocol.api, idHash: idHashOf(response['id']) };
  }

  #start(): void {
    const [turn, members] = [this.#turn, this.#waiting];
    if (turn === null || members === null) return;
    this.#waiting = null;
    this.#record = this.#make(turn, members).catch((error) => this.#warn(error) ?? UNRECORDED);
  }

  async #make(turn: OpenTurn, members: SentRequest['members']): Promise<RequestRecord> {
    const { call } = this.#running;
    const { conversation, newMessages } = turn;
    const sent = { api: call.protocol.api, labels: call.labels, members };
    return recordOf(sent, {
      keepsRequest: call.recordsRequest && !(await turn.mayRepeatErased),
      newMessages,
      read: (query) => conversation.sources(query).catch(nullIfUnreadable).catch(this.#warn),
    });
  }

  readonly #warn = (error: unknown): null => {
    const fields = { type: 'request_not_compared', reason: reasonOf(error) };
    this.#running.parts.logger.warn(fields, 'a request could not be compared with the stored ones');
    return null;
  };
}
