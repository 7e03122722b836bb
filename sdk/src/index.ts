/** Client of the Fastpaca Context Store. Runs wherever there is fetch: Node.js, Bun, Deno, edge runtimes, browsers. */
/// <reference lib="esnext.disposable" preserve="true" />
export { createClient, type Client } from './client.ts';
export type { Context } from './context.ts';
export type { ConversationByContext, ConversationById, HistoryOptions } from './conversation.ts';
export type { Draft } from './draft.ts';
export { FastpacaError, type ErrorCode } from './errors.ts';
export type { Subscription } from './subscription.ts';
export type { Call, ClientOptions } from './transport.ts';
export type * from './types.ts';
