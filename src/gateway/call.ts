/** A program's call, as the routes hand it to the gateway. */
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http';
import type { ModelApi } from '../base/base-urls.ts';
import type { ClientName } from '../base/fair-queue.ts';
import type { Right } from '../base/rights.ts';
import type { Apps } from '../config/apps.ts';
import type { Endpoint } from '../config/upstream-settings.ts';
import type { ModelBody, ModelRequest } from '../ingest/index.ts';
import type { Requester } from '../service/index.ts';
import type { Protocol } from './protocols/protocol.ts';

/** Begins the answer to the program. Errors that are thrown before it become its answer. */
export type Respond = (status: number, headers: OutgoingHttpHeaders) => ServerResponse;

export interface Call {
  readonly api: ModelApi;
  readonly client: ClientName;
  /** The caller's tenant; '' if there is none. */
  readonly tenant: string;
  /** The application that the URL names. */
  readonly appName?: string;
  /** That application's own model server, as of the call's arrival. */
  readonly endpoint?: Endpoint | undefined;
  /** Null for a GET. */
  readonly body: ModelBody | null;
  /** Headers of the request that the upstream gets. */
  readonly headers: Readonly<Record<string, string>>;
  /** Parameters of the request that the upstream gets, as they were written. */
  readonly query: readonly string[];
  /** Calls `left` if the program leaves before the end of its answer. */
  readonly onLeave: (left: () => void) => void;
  /** Resolves to true if the program has closed its connection by now, even if the node has not noticed. */
  readonly hasLeft: () => Promise<boolean>;
  readonly respond: Respond;
}

/** How a call comes to its conversation. `context` is a stored id. */
export type Destination =
  /** The path or a header names it. It is created if it is missing. */
  | { readonly kind: 'named'; readonly context: string }
  /** The request goes on from it. It must exist, and a branch gets a context of its own. */
  | { readonly kind: 'stored'; readonly context: string }
  /** The request begins it, under an id of the store's choice. */
  | { readonly kind: 'new'; readonly context: string }
  /** It is looked up by the request's history. */
  | { readonly kind: 'sought'; readonly app: App };

/** The part of a call that concerns its conversation. */
export interface Turn {
  readonly protocol: Protocol;
  readonly body: ModelRequest;
  readonly destination: Destination;
  /** The id of the response that the request goes on from. */
  readonly previous: string | null;
  /** Its messages: only `new` ones, the `whole` history, or `any`, which the log must decide. */
  readonly mode: 'new' | 'whole' | 'any';
  /** Application, user and session, as metadata. The context gets those that it lacks. */
  readonly owner: Readonly<Record<string, string>>;
  readonly from: Requester;
  /** The call may continue a conversation of another user. */
  readonly isShared: boolean;
  /** Whether `Fastpaca-Task` declares a side request; null without that header. */
  readonly isAside: boolean | null;
  readonly settings: {
    readonly token_budget?: number;
    readonly policy?: { readonly strategy: string };
    readonly recall_tokens?: number;
  };
  /** Absent on a node without a file of applications, which leaves their settings as they are. */
  readonly apps?: Pick<Apps, 'of'>;
  /** Rejects with ApiError if this application has reached its daily limit. */
  readonly assertBelowLimit?: (app: string) => Promise<void>;
  /** When a request with its own history is cut: `never`, once the model has shown that it is too long, or also above the budget. */
  readonly cuts: 'never' | 'ifTooLong' | 'aboveBudget';
  /** The call's application has `if_store_fails: "answer"`. */
  readonly answersUnstored: boolean;
  readonly isRetry: boolean;
  readonly idempotencyKey: string | null;
  /** Identifies the key, or the subject of a token. Never stored as it is. */
  readonly caller: string;
  readonly rights: readonly Right[];
  /** A free stored id that the caller may use. */
  readonly newContext: () => string;
  /** The ids that the store has chosen for this call so far. */
  readonly ownIds: string[];
  /** Runs `create` within the tenant's limit of contexts. Rejects with ApiError rate_limited. */
  readonly creating: <T>(id: string, create: () => Promise<T>) => Promise<T>;
}

export type ModelCall = Call & Turn;

/** The application of a call whose conversation is yet to be found. */
export interface App {
  /** A request matches only conversations of its own scope. */
  readonly scope: string;
  /** The scope without the user. */
  readonly anonymousScope: string;
  /** The metadata of a new context. */
  readonly metadata: Readonly<Record<string, string>>;
  /** The store may refuse the call for a limit, so the model must wait for it. */
  readonly isLimited: boolean;
  /** The answer's headers wait for the context, which its audit line names. */
  readonly isAudited: boolean;
  /** The stored id of a new context. */
  readonly contextNamed: (name: string) => string;
  readonly noteContext: (id: string) => void;
}
