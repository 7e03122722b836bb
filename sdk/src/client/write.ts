/** Sends a write, and makes sure that its answer has the window if it asks for one. */
import { withBytes } from './blobs.ts';
import { FastpacaError } from './errors.ts';
import type { Call, Transport } from './transport.ts';

interface Write extends Call {
  readonly body: Readonly<Record<string, unknown>>;
}

interface Written {
  readonly version: number;
  readonly window?: unknown;
  readonly window_error?: unknown;
}

/** `context` is the path of the context. */
export async function write<T>(transport: Transport, context: string, call: Write): Promise<T> {
  const answer = await transport.send<T & Written>(call);
  const options = call.body['window'] as { readonly for?: string } | undefined;
  if (!options) return answer;
  if (answer.window !== undefined) return { ...answer, window: withBytes(answer.window, options) };
  const { window_error: _reason, ...written } = answer;
  const query = { ...options, at_version: written.version };
  try {
    const window = await transport.send({ path: `${context}/context`, query, signal: call.signal });
    return { ...written, window: withBytes(window, options) } as T;
  } catch (error) {
    if (!(error instanceof FastpacaError)) throw error;
    const { code, status, requestId, message } = error;
    const facts = {
      code,
      status,
      requestId,
      details: { written },
      outcome: 'unknown',
      cause: error,
    } as const;
    throw new FastpacaError(
      `The write was applied, but its window could not be read: ${message}`,
      facts,
    );
  }
}
