/** A program's call, as the routes hand it to the gateway. */
import type { ClientName } from '../../base/fair-queue.ts';
import type { JsonObject } from '../../base/json.ts';
import type { Right } from '../../base/rights.ts';
import type { Respond } from './relay.ts';

export interface Call {
  readonly client: ClientName;
  /** Empty for a GET. */
  readonly body: Buffer;
  /** Headers for the upstream, if the caller's own credentials apply there. */
  readonly credentials: Readonly<Record<string, string>>;
  /** Calls `left` if the program leaves before the end of its answer. */
  readonly onLeave: (left: () => void) => void;
  readonly respond: Respond;
}

export type ModelCall = Call & Turn;

/** The part of a call that concerns its conversation. */
export interface Turn {
  readonly api: 'chat' | 'responses';
  /** The members of the body, as values and as they were sent. */
  readonly fields: JsonObject;
  readonly texts: ReadonlyMap<string, Buffer>;
  /** A stored id. */
  readonly context: string;
  /** The path or a header names the context. Else a branch gets a context of its own. */
  readonly isNamed: boolean;
  readonly mustExist: boolean;
  /** `previous_response_id`. */
  readonly previous: string | null;
  /** `new`: all its messages are. `whole`: it has the whole history. `any`: the log must tell. */
  readonly mode: 'new' | 'whole' | 'any';
  /** By `Fastpaca-Task`; null without that header. */
  readonly isAside: boolean | null;
  readonly settings: {
    readonly token_budget?: number;
    readonly policy?: { readonly strategy: string };
  };
  readonly isRetry: boolean;
  readonly idempotencyKey: string | null;
  readonly rights: readonly Right[];
  /** A free stored id that the caller may use. */
  readonly newContext: () => string;
  /** Runs `create` within the tenant's limit of contexts. Rejects with ApiError rate_limited. */
  readonly creating: (id: string, create: () => Promise<unknown>) => Promise<unknown>;
}
