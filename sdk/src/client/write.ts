/** Sends a write, and makes sure that its answer has the window if it asks for one. */
import { withBytes } from './blobs.ts';
import { FastpacaError } from './errors.ts';
import { withOptional } from './older-nodes.ts';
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
export function write<T>(transport: Transport, context: string, call: Write): Promise<T> {
  return call.body['window']
    ? (withWindow(transport, context, call) as Promise<T>)
    : transport.send(call);
}

async function withWindow(transport: Transport, context: string, call: Write): Promise<Written> {
  const answer = await transport.send<Written>(call).catch((error: unknown) => {
    const isOlderNode =
      error instanceof FastpacaError && error.message.startsWith('Unknown field "window"');
    if (!isOlderNode || error.path !== 'window') throw error;
    return transport.send<Written>({ ...call, body: { ...call.body, window: undefined } });
  });
  const options = call.body['window'] as { readonly for?: string; readonly ui_steps?: boolean };
  if (answer.window !== undefined) return { ...answer, window: withBytes(answer.window, options) };
  const { window_error: _reason, ...written } = answer;
  const { ui_steps, ...query } = { ...options, at_version: written.version };
  const read = (steps: object) =>
    transport.send({
      path: `${context}/context`,
      query: { ...query, ...steps },
      signal: call.signal,
    });
  try {
    return {
      ...written,
      window: withBytes(await withOptional({ ui_steps }, read), options),
    };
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
