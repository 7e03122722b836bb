/** Billing of a call: which application pays for it, and an estimate of its prompt's tokens. */
import { ModelRequest } from '../../ingest/index.ts';
import { roughTokens, type CallMeter } from '../../models/index.ts';
import { labelledApp, type Begun, type ContextInfo } from '../../service/index.ts';
import type { Call, ModelCall } from '../call.ts';
import { CHARS_PER_TOKEN } from './budgets.ts';

/**
 * The application that pays for the call: the conversation's application, or the URL's if the
 * conversation has none. Throws ApiError if the payer has reached its daily limit.
 */
export async function admittedPayer(
  call: ModelCall,
  info: ContextInfo | null,
): Promise<string | undefined> {
  const app = (info && labelledApp(info)) ?? call.appName;
  // The route has already checked the limit of the URL's application. Another application's limit
  // applies here only if its entry covers all URLs (`scope: "all"`).
  if (app !== undefined && app !== call.appName && call.apps?.of(app).scope === 'all')
    await call.assertBelowLimit?.(app);
  return app;
}

/**
 * Estimates the prompt's tokens from the request's bytes, for a call whose messages are not stored.
 * It reads the body, so call it before the body is released.
 */
export function promptTokensOf({ body }: Pick<Call, 'body'>): number {
  if (!(body instanceof ModelRequest)) return 0;
  return body.memberJsons.reduce((sum, json) => sum + roughTokens(json), 0);
}

/**
 * Estimates the prompt's tokens of a stored turn. `usedTokens` has the tools and instructions only
 * once the context has learnt their size from a usage, which some servers never send.
 */
export function turnTokensOf(
  { protocol, body }: Pick<ModelCall, 'protocol' | 'body'>,
  { usedTokens, countedTokens }: Pick<Begun, 'usedTokens' | 'countedTokens'>,
  { hasLimit }: Pick<CallMeter, 'hasLimit'>,
): number {
  // Only a daily limit needs the exact estimate, which costs a serialisation of the tools.
  if (!hasLimit) return usedTokens;
  const fixedTokens = Math.ceil(protocol.roomOf(body.fields).fixedChars / CHARS_PER_TOKEN);
  return Math.max(usedTokens, countedTokens + fixedTokens);
}
