/** The application whose bill and limit have a call, and the size of a prompt that is not stored. */
import { ModelRequest } from '../../ingest/index.ts';
import { roughTokens } from '../../models/index.ts';
import { labelledApp, type ContextInfo } from '../../service/index.ts';
import type { Call, ModelCall } from '../call.ts';

/** That of the conversation, which a call only gives one if it has none. Throws ApiError at its limit. */
export async function admittedPayer(
  call: ModelCall,
  info: ContextInfo | null,
): Promise<string | undefined> {
  const app = (info && labelledApp(info)) ?? call.appName;
  // The route has checked the application of the URL.
  if (app !== undefined && app !== call.appName && call.apps?.of(app).scope === 'all')
    await call.assertBelowLimit?.(app);
  return app;
}

/** Call it before the body is dropped. */
export function promptTokensOf({ body }: Pick<Call, 'body'>): number {
  if (!(body instanceof ModelRequest)) return 0;
  return roughTokens(body.sentJson) + roughTokens(Buffer.from(JSON.stringify(body.fields)));
}
