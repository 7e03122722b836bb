/** The record of one chat through the gateway: its turns, and the model's calls for each. */
import type { Marker } from '../markers.ts';

export const APIS = ['Chat Completions', 'Responses'] as const;
export const HISTORIES = ['whole history', 'last turns', 'new message only'] as const;

export interface Message {
  readonly role: 'user' | 'assistant';
  readonly content: string;
  readonly marker: Marker;
  /** Of an answer of the Responses API. */
  readonly responseId?: string;
}

/** One request that has reached the model. */
export interface ModelCall {
  /** The output tokens of its usage. No other call has as many, so they identify its record. */
  readonly tokens: number;
  readonly marker: Marker;
  /** The whole answer, which begins with the marker. */
  readonly text: string;
  /** Markers in the request. */
  readonly shown: readonly string[];
  /** The model has sent its whole answer and its usage. */
  isFinished: boolean;
}

/** One question with all attempts to get its answer. */
export class Turn {
  /** Travels in the request's `metadata`, which also tells a regeneration from a retry. */
  readonly id: string;
  readonly chat: Chat;
  /** The conversation that the model must see. It ends with the question. */
  readonly messages: readonly Message[];
  readonly calls: ModelCall[] = [];
  isStream = false;
  key: string | null = null;
  /** The model does not finish an answer while this is set. */
  isHeld = false;
  /** The program sends no further attempt after the first. */
  isSentOnce = false;
  /** The balancer drops the next answer, after its node has sent all of it. */
  losesAnswer = false;
  /** Requests that were sent, with the package's retries. */
  attempts = 0;
  /** The program has closed the connection of an attempt. */
  hasLeft = false;
  /** An erasure has ended its call. */
  isInterrupted = false;
  /** The call whose answer the program has got. */
  accepted: ModelCall | null = null;

  constructor(id: string, chat: Chat, messages: readonly Message[]) {
    this.id = id;
    this.chat = chat;
    this.messages = messages;
  }
}

export class Chat {
  readonly tenant: string;
  readonly id: string;
  readonly api: (typeof APIS)[number];
  readonly history: (typeof HISTORIES)[number];
  /** Of a chat at the application's URL, which has no context of its own. Else null. */
  readonly user: string | null;
  /** The conversation as the program knows it. */
  messages: readonly Message[] = [];
  /** Turns since the last purge, whose calls the context's costs must list. */
  turns: Turn[] = [];
  hasSystemPrompt = false;
  isPurged = false;
  /** All that the context may hold. */
  readonly markers = new Set<Marker>();
  /** Erased, though the cluster has not confirmed it yet. */
  readonly erasing = new Set<Marker>();

  constructor(options: Pick<Chat, 'tenant' | 'id' | 'api' | 'history'> & { user?: string }) {
    this.tenant = options.tenant;
    this.id = options.id;
    this.api = options.api;
    this.history = options.history;
    this.user = options.user ?? null;
  }

  get name(): string {
    return `${this.tenant}/${this.id}`;
  }

  get path(): string {
    return `/v1/contexts/${this.id}`;
  }

  get baseUrl(): string {
    return this.user === null ? this.path : '/v1/apps/campaign';
  }

  get calls(): ModelCall[] {
    return this.turns.flatMap(({ calls }) => calls);
  }

  /** Call before the marker is sent. */
  hold(marker: Marker): void {
    marker.holders.add(this);
    this.markers.add(marker);
  }

  /** Whether a request can say that it goes on from these messages, whatever follows them. */
  canContinue(messages: readonly Message[]): boolean {
    if (this.history === 'new message only') return messages.at(-1)?.responseId !== undefined;
    return messages.some(({ role }) => role === 'assistant');
  }
}
