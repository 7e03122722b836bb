/**
 * Connections to Postgres. Adds to the driver what libpq does on connecting: a
 * second try with the other transport, and channel binding that can be required. Both use private
 * members of pg, so package.json allows only the minor version that the tests have run with.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import pg from 'pg';
import {
  parseDatabase,
  TIMEOUT_MS_MAX,
  type DatabaseConfig,
  type DatabaseSettings,
} from './database-url.ts';
import { ArchiveSetupError, errorText } from './postgres.ts';
import { PostgresTls, type Transport } from './tls.ts';

/** For all tries of one connection. */
const CONNECT_MS = 5000;
/** The driver gives up a silent server this long after the server itself should have cancelled the statement. */
const SILENCE_MS = 5000;
const CANCEL_MS = 1000;
/** The protocol's code of a CancelRequest. */
const CANCEL_CODE = 80_877_102;

/** Messages of the driver and of PgBouncer; they have no code of their own. */
const NO_TLS = /^The server does not support SSL/;
const NO_TIMEOUT = /unsupported startup parameter: statement_timeout/;
const NO_OPTIONS = /unsupported (options )?startup parameter(: options| in options|: only)/;
const UNKNOWN_AUTHORITY =
  /self.signed certificate|unable to (verify the first|get (local )?issuer) certificate/;

interface Purpose {
  readonly role: 'writer' | 'reader';
  /** The URL's statement_timeout overrides it. */
  readonly statementMs: number;
}

/** Opens the connections of one purpose. */
export class Connector {
  readonly settings: DatabaseSettings;
  private readonly tls: PostgresTls;
  private readonly purpose: Purpose;
  private readonly cancelRequests = new WeakMap<pg.Client, Buffer>();

  constructor(config: DatabaseConfig, purpose: Purpose) {
    this.settings = parseDatabase(config);
    this.tls = new PostgresTls(this.settings);
    this.purpose = purpose;
  }

  /** Throws ArchiveSetupError when an operator must act. `cancel` ends only the connecting. */
  async connect(cancel?: AbortSignal): Promise<pg.Client> {
    const deadline = AbortSignal.timeout(CONNECT_MS);
    const signal = cancel === undefined ? deadline : AbortSignal.any([deadline, cancel]);
    const errors: unknown[] = [];
    for (const transport of this.tls.transports) {
      try {
        return await this.connectOver(transport, signal);
      } catch (error) {
        if (deadline.aborted)
          throw new Error(`no connection within ${CONNECT_MS} ms`, { cause: error });
        errors.push(error);
        if (!dependsOnTransport(error)) break;
      }
    }
    throw explain(
      errors.length > 1 ? errors.filter((error) => !NO_TLS.test(errorText(error))) : errors,
    );
  }

  /** The time limit of a statement; 0: none. */
  get statementMs(): number {
    return this.settings.statementMs ?? this.purpose.statementMs;
  }

  /**
   * Closes a connection, and cancels its statement. Postgres would not notice the closed socket
   * while that waits for a lock or a standby. Never rejects.
   */
  async abandon(client: pg.Client): Promise<void> {
    const request = this.cancelRequests.get(client);
    this.cancelRequests.delete(client);
    if (request !== undefined && !client.connection.stream.destroyed) await cancel(client, request);
    client.connection.stream.destroy();
  }

  private async connectOver(transport: Transport, signal: AbortSignal): Promise<pg.Client> {
    const { driverUrl, options, negotiation, channelBinding } = this.settings;
    const { statementMs } = this;
    const isTls = transport === 'tls';
    const config = {
      connectionString: driverUrl,
      application_name: `fastpaca-archive-${this.purpose.role}`,
      options,
      ssl: isTls && this.tls.options(),
      sslnegotiation: isTls ? negotiation : 'postgres',
      enableChannelBinding: isTls && channelBinding !== 'disable',
      query_timeout: statementMs === 0 ? 0 : Math.min(statementMs + SILENCE_MS, TIMEOUT_MS_MAX),
      keepAlive: true,
    };
    try {
      // In the URL, because the driver does not send the number 0.
      return await this.open(
        { ...config, connectionString: `${driverUrl}&statement_timeout=${statementMs}` },
        signal,
      );
    } catch (error) {
      if (!NO_TIMEOUT.test(errorText(error))) throw error;
      // No SET instead: in a pooler it would stay on a connection that others use.
      return await this.open(config, signal);
    }
  }

  private async open(config: pg.ClientConfig, signal: AbortSignal): Promise<pg.Client> {
    signal.throwIfAborted();
    const client = new pg.Client(config);
    // Without a listener a connection that breaks ends the process.
    client.on('error', () => undefined);
    client.connection.once('backendKeyData', (key: BackendKey) =>
      this.cancelRequests.set(client, cancelRequest(key)),
    );
    const refusal =
      this.settings.channelBinding === 'require' ? requireChannelBinding(client) : null;
    const close = (): void => void client.connection.stream.destroy();
    signal.addEventListener('abort', close);
    try {
      await client.connect().finally(() => refusal?.throwIfAborted());
      return client;
    } catch (error) {
      close();
      throw error;
    } finally {
      signal.removeEventListener('abort', close);
    }
  }
}

interface BackendKey {
  readonly processID: number;
  readonly secretKey: number;
}

function cancelRequest({ processID, secretKey }: BackendKey): Buffer {
  const request = Buffer.alloc(16);
  for (const [i, field] of [request.length, CANCEL_CODE, processID, secretKey].entries())
    request.writeInt32BE(field, 4 * i);
  return request;
}

/** Over a connection of its own, which counts against no limit. The server closes it when it has acted. */
async function cancel({ host, port }: pg.Client, request: Buffer): Promise<void> {
  const socket = host.startsWith('/') ? connect(`${host}/.s.PGSQL.${port}`) : connect(port, host);
  socket.resume().write(request);
  await once(socket, 'close', { signal: AbortSignal.timeout(CANCEL_MS) }).catch(() => undefined);
  socket.on('error', () => undefined).destroy();
}

/**
 * Closes a connection without channel binding, and aborts the signal with the reason.
 * Call it before `connect`: these listeners must run before those that send the password.
 */
function requireChannelBinding({ connection, ssl }: pg.Client): AbortSignal {
  const refusal = new AbortController();
  let isBound = false;
  const refuse = (): void => {
    connection.stream.destroy();
    refusal.abort(
      new ArchiveSetupError(
        'channel_binding=require, but the server does not offer it; it needs TLS and scram-sha-256, also in a pooler',
      ),
    );
  };
  connection.on('authenticationCleartextPassword', refuse);
  connection.on('authenticationMD5Password', refuse);
  connection.on('authenticationSASL', ({ mechanisms }: { mechanisms: readonly string[] }) => {
    if (!ssl || !mechanisms.includes('SCRAM-SHA-256-PLUS')) refuse();
  });
  // The driver fails the connection if the signature in this message is wrong.
  connection.on('authenticationSASLFinal', () => (isBound = true));
  connection.once('readyForQuery', () => {
    if (!isBound) refuse();
  });
  return refusal.signal;
}

/** Whether the handshake or the login failed. Postgres refuses a login with class 28, PgBouncer with 08P01. */
function dependsOnTransport(error: unknown): boolean {
  if (error instanceof pg.DatabaseError) return /^(28|08P01)/.test(error.code ?? '');
  // AggregateError: none of the host's addresses can be reached.
  if (error instanceof ArchiveSetupError || error instanceof AggregateError) return false;
  return !(
    error instanceof Error &&
    'syscall' in error &&
    ['connect', 'getaddrinfo'].includes(String(error.syscall))
  );
}

/** One error for all tries, with the remedy if it is known. */
function explain(errors: readonly unknown[]): unknown {
  const text = [...new Set(errors.map(errorText))].join('; then ');
  if (NO_OPTIONS.test(text)) {
    return new ArchiveSetupError(
      `${text}; remove options from the URL and set them with ALTER ROLE … SET`,
    );
  }
  const authority = UNKNOWN_AUTHORITY.exec(text);
  if (authority !== null) {
    return new ArchiveSetupError(
      `${authority[0]}; set sslrootcert or PGSSLROOTCERT to the CA file of this Postgres`,
    );
  }
  return errors.length === 1 ? errors[0] : new Error(text);
}
