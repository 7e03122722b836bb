/** Connections to Postgres. Adds to the driver what libpq does: a second try with the other transport. */
import type { ConnectionOptions } from 'node:tls';
import pg from 'pg';
import { within } from '../../src/base/pause.ts';
import {
  parseDatabase,
  TIMEOUT_MS_MAX,
  type DatabaseConfig,
  type DatabaseSettings,
} from './database-url.ts';
import { ArchiveSetupError, errorText } from '../postgres.ts';
import { NO_TLS, PostgresSocket } from './socket.ts';
import { PostgresTls, type Transport } from './tls.ts';

/** For all tries of one connection. */
const CONNECT_MS = 5000;
/** A server that has not closed its side by then may be gone. */
const END_MS = 1000;
/** The driver gives up a silent server this long after the server itself should have cancelled the statement. */
const SILENCE_MS = 5000;

/** Messages of PgBouncer and of Node.js; they have no code of their own. */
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
  private readonly sockets = new WeakMap<pg.Client, PostgresSocket>();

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
      errors.length > 1 ? errors.filter((error) => errorText(error) !== NO_TLS) : errors,
    );
  }

  /** The time limit of a statement; 0: none. */
  get statementMs(): number {
    return this.settings.statementMs ?? this.purpose.statementMs;
  }

  /** Closes an idle connection, and waits for the end of its backend. Never rejects. */
  async end(client: pg.Client): Promise<void> {
    await within(END_MS, client.end(), undefined).catch(() => undefined);
    this.sockets.get(client)?.destroy();
  }

  /**
   * Closes a connection, and cancels its statement. Postgres would not notice the closed socket
   * while that waits for a lock or a standby. Never rejects.
   */
  async abandon(client: pg.Client): Promise<void> {
    const socket = this.sockets.get(client);
    await socket?.cancelStatement();
    socket?.destroy();
  }

  private async connectOver(transport: Transport, signal: AbortSignal): Promise<pg.Client> {
    const { driverUrl, options, channelBinding } = this.settings;
    const { statementMs } = this;
    const tls = transport === 'tls' ? this.tls.options() : null;
    const config = {
      connectionString: driverUrl,
      application_name: `fastpaca-archive-${this.purpose.role}`,
      options,
      // The socket does TLS, whatever the PG variables say.
      ssl: false,
      sslnegotiation: 'postgres' as const,
      enableChannelBinding: tls !== null && channelBinding !== 'disable',
      query_timeout: statementMs === 0 ? 0 : Math.min(statementMs + SILENCE_MS, TIMEOUT_MS_MAX),
    };
    try {
      // In the URL, because the driver does not send the number 0.
      const connectionString = `${driverUrl}&statement_timeout=${statementMs}`;
      return await this.open({ ...config, connectionString }, tls, signal);
    } catch (error) {
      if (!NO_TIMEOUT.test(errorText(error))) throw error;
      // No SET instead: in a pooler it would stay on a connection that others use.
      return await this.open(config, tls, signal);
    }
  }

  private async open(
    config: pg.ClientConfig,
    tls: ConnectionOptions | null,
    signal: AbortSignal,
  ): Promise<pg.Client> {
    signal.throwIfAborted();
    const socket = new PostgresSocket(this.settings, tls);
    const client = new pg.Client({ ...config, stream: () => socket });
    this.sockets.set(client, socket);
    // Without a listener a connection that breaks ends the process.
    client.on('error', () => undefined);
    const close = (): void => void socket.destroy();
    signal.addEventListener('abort', close);
    try {
      return await client.connect();
    } catch (error) {
      close();
      throw error;
    } finally {
      signal.removeEventListener('abort', close);
    }
  }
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
