/** A program's call, as the routes hand it to the gateway. */
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http';
import type { ModelApi } from '../base/base-urls.ts';
import type { ClientName } from '../base/fair-queue.ts';
import type { Right } from '../base/rights.ts';
import type { Apps } from '../config/apps.ts';
import type { Endpoint } from '../config/upstream-settings.ts';
import type { ModelBody, ModelRequest } from '../ingest/index.ts';
import type { Labels } from '../requests/index.ts';
import type { Requester } from '../service/index.ts';
import type { Protocol } from './protocols/protocol.ts';

/**
 * Sets the status and headers of the HTTP response to the program. An error that is thrown before
 * this is called becomes the response instead.
 */
export type Respond = (status: number, headers: OutgoingHttpHeaders) => ServerResponse;

/**
 * What happens to the key in a program's request.
 * `passed`: the upstream gets it.
 * `withheld`: it is a key for Anthropic's API, and the upstream was named only for OpenAI's.
 * `unused`: it is a key for this node, or the node has its own for the upstream.
 */
export type CallerKey = 'passed' | 'withheld' | 'unused';

export interface Call {
  readonly api: ModelApi;
  readonly client: ClientName;
  /** The caller's tenant; '' if there is none. */
  readonly tenant: string;
  /** The application that the URL names. */
  readonly appName?: string;
  /** The application's own model server, if it had one configured when the call arrived. */
  readonly endpoint?: Endpoint | undefined;
  /** Null for a GET. */
  readonly body: ModelBody | null;
  readonly callerKey: CallerKey;
  /** Headers of the request that the upstream gets. */
  readonly headers: Readonly<Record<string, string>>;
  /** Parameters of the request that the upstream gets, as they were written. */
  readonly query: readonly string[];
  /** Calls `left` if the program leaves before the end of its answer. */
  readonly onLeave: (left: () => void) => void;
  /**
   * Resolves to true if the program has closed its connection, even if the close event has not been
   * handled yet.
   */
  readonly hasLeft: () => Promise<boolean>;
  readonly respond: Respond;
}

/** The way in which a call identifies its conversation. `context` is a stored id. */
export type Destination =
  /** The path or a header names the conversation, which is created if it is missing. */
  | { readonly kind: 'named'; readonly context: string }
  /**
   * The request continues a conversation that must exist. If the request branches off from an
   * earlier point, the branch gets a context of its own.
   */
  | { readonly kind: 'stored'; readonly context: string }
  /** The request starts a new conversation, under an id that the store chooses. */
  | { readonly kind: 'new'; readonly context: string }
  /** The conversation is looked up by the history in the request. */
  | { readonly kind: 'sought'; readonly app: App };

/** The part of a call that concerns its conversation. */
export interface Turn {
  readonly protocol: Protocol;
  readonly body: ModelRequest;
  readonly destination: Destination;
  /** The id of the response that the request continues (`previous_response_id`). */
  readonly previous: string | null;
  /**
   * The messages that the request carries: only `new` ones, or the `whole` history. With `any` it
   * may be either, and a comparison with the log decides.
   */
  readonly mode: 'new' | 'whole' | 'any';
  /** Metadata that names the application, user and session. The context gets the keys it lacks. */
  readonly owner: Readonly<Record<string, string>>;
  readonly from: Requester;
  /** The call may continue a conversation of another user. */
  readonly isShared: boolean;
  /**
   * Whether the call is a side request, which is not stored in the conversation: the header
   * `Fastpaca-Task` says so, or it continues a response with `store: false`. Null if neither
   * applies and the header is absent.
   */
  readonly isAside: boolean | null;
  readonly settings: {
    readonly token_budget?: number;
    /** `token_budget` is that of the application's entry, and not of a header. */
    readonly isAppBudget?: boolean;
    readonly policy?: { readonly strategy: string };
    readonly recall_tokens?: number;
  };
  /**
   * The settings from FASTPACA_APPS_FILE. Absent on a node without that file: such a node leaves
   * unchanged the settings that a context got from its application.
   */
  readonly apps?: Pick<Apps, 'of'>;
  /** Rejects with ApiError if this application has reached its daily limit. */
  readonly assertBelowLimit?: (app: string) => Promise<void>;
  /**
   * The condition for cutting a request that carries its own history: `never`, only after the model
   * has found it too long (`ifTooLong`), or also when it exceeds the budget (`aboveBudget`).
   */
  readonly cuts: 'never' | 'ifTooLong' | 'aboveBudget';
  /** The URL has `cache=none`, so the gateway adds no breakpoint for Claude's prompt cache. */
  readonly refusesBreakpoint?: boolean;
  /** The call's application has `if_store_fails: "answer"`. */
  readonly answersUnstored: boolean;
  /** False if the call's application has `record_requests: false`. */
  readonly recordsRequest: boolean;
  readonly labels: Labels;
  readonly isRetry: boolean;
  readonly idempotencyKey: string | null;
  /** Identifies the caller's API key, or the subject of its token. Never stored verbatim. */
  readonly caller: string;
  readonly rights: readonly Right[];
  /** Returns an unused stored id for a copy in this family, among those that the caller may access. */
  readonly newContext: (root: string) => string;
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
  /**
   * The caller has a quota, so the store may refuse the call. The model is therefore not asked
   * until the store has accepted the call.
   */
  readonly isLimited: boolean;
  /** The stored id of a new context. */
  readonly contextNamed: (name: string) => string;
  /** Whether the caller may use this context of its tenant. An imported one may have any id. */
  readonly covers: (context: string) => boolean;
  readonly noteContext: (id: string) => void;
}
